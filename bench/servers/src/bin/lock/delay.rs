//! A proxy that delays the replies of Redis.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const DELAY: Duration = Duration::from_millis(10);

/// Starts a proxy, and returns its URL.
pub async fn start(server: SocketAddr) -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("redis://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(delay_replies(client, server));
        }
    });
    Ok(url)
}

async fn delay_replies(mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let replies = async {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = from_server.read(&mut buffer).await? {
            tokio::time::sleep(DELAY).await;
            to_client.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::try_join!(tokio::io::copy(&mut from_client, &mut to_server), replies).map(drop)
}
