//! PostgreSQL, which the `TestServer` of `synod-postgres` starts.

use synod_bench::{Bench, Result};
use synod_postgres::TestServer;
use tokio_postgres::{Client, NoTls};

/// Starts a server, or reports it as left out.
pub fn start(bench: &Bench) -> Result<Option<TestServer>> {
    let remedy = "install it (Debian: postgresql), or add its `initdb` to PATH";
    let programs = TestServer::programs().inspect_err(|_| bench.leave_out("PostgreSQL", remedy));
    Ok(programs.is_ok().then(TestServer::start).transpose()?)
}

/// Returns a sentence with the version of a server.
pub fn version(server: &TestServer) -> String {
    crate::system::version_of("PostgreSQL", &mut server.command("postgres"))
}

/// Opens a connection.
pub async fn connect(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}
