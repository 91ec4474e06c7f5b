//! SASL and TLS with the Java client, on stores that `keytool` has made.

use std::fs;
use std::path::Path;
use std::process::Command;

use synod_testkit::process::Outcome;
use tempfile::TempDir;

use crate::dialogue::Dialogue;
use crate::process::Ensemble;
use crate::support::free_port;
use crate::{JVM_OPTIONS, java};

/// A subject with each rule of Java's form: escapes, an attribute without a keyword, and a part
/// with two attributes.
const SUBJECT: &str =
    r#"CN=bob \"b\"\=#é+UID=7, EMAILADDRESS=b@c, OU=\ x\ , O=Acme\, Inc., DC=d, C=US"#;

const JAAS: &str = r#"
    Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="s\"\101"; };
    Client { org.apache.zookeeper.server.auth.DigestLoginModule required
             username=bob password="s\"\101"; };
    Wrong { org.apache.zookeeper.server.auth.DigestLoginModule required
            username=bob password=s; };"#;

/// A program that prints a subject as ZooKeeper would see it.
const PRINTER: &str = r#"
    import java.security.cert.*;
    class Subject {
        public static void main(String[] arguments) throws Exception {
            var file = new java.io.FileInputStream("bob.der");
            var certificate = CertificateFactory.getInstance("X.509").generateCertificate(file);
            System.out.print(((X509Certificate) certificate).getSubjectX500Principal().getName());
        }
    }"#;

/// Runs `keytool` on a store with the password `secret`.
fn keytool(directory: &Path, arguments: &str) {
    let mut command = Command::new("keytool");
    command.current_dir(directory).env("LC_ALL", "C.UTF-8");
    command.args(JVM_OPTIONS.map(|option| format!("-J{option}")));
    let words = arguments.split(' ');
    command.args(words.map(|word| word.replace("SUBJECT", SUBJECT)));
    Outcome::of(command.args(["-storepass", "secret"])).says(0, "");
}

pub(crate) fn zkcli_logs_in_by_sasl_and_by_a_certificate() {
    let root = TempDir::new().unwrap();
    let root = root.path();
    // As in ZooKeeper's manual, the certificates are self-signed and have only a common name.
    for arguments in [
        "-genkeypair -keyalg EC -keystore server.jks -dname CN=localhost",
        "-genkeypair -keyalg RSA -keystore bob.p12 -dname SUBJECT",
        "-exportcert -keystore bob.p12 -file bob.der",
        "-importcert -noprompt -keystore trusted.p12 -file bob.der",
        "-exportcert -rfc -keystore server.jks -file server.pem",
    ] {
        keytool(root, arguments);
    }
    fs::write(root.join("jaas"), JAAS).unwrap();
    fs::write(root.join("Subject.java"), PRINTER).unwrap();
    let jvm = || {
        // Debian's class path lacks parts of Netty that TLS needs.
        let netty = "netty-codec netty-resolver netty-transport-native-unix-common";
        let mut command = java(&format!("zookeeper slf4j-nop {netty}"));
        command.current_dir(root).env("LC_ALL", "C.UTF-8");
        command
    };
    let subject = String::from_utf8(jvm().arg("Subject.java").output().unwrap().stdout).unwrap();
    assert!(subject.ends_with("C=US"), "{subject}");

    let port = free_port();
    let lines = format!(
        "java.security.auth.login.config=DIR/jaas\n\
         secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\n\
         ssl.keyStore.location=DIR/server.jks\nssl.keyStore.password=secret\n\
         ssl.trustStore.location=DIR/trusted.p12\nssl.trustStore.password=secret\n\
         enforce.auth.enabled=true\nenforce.auth.schemes=sasl,x509\n\
         X509AuthenticationProvider.superUser={}",
        subject.replace('\\', r"\\"),
    );
    let ensemble = Ensemble::start(1, &lines.replace("DIR", root.to_str().unwrap()));
    let shell = |server: &str, options: &str| {
        let mut command = jvm();
        command.args(options.split_whitespace());
        command.args(["org.apache.zookeeper.ZooKeeperMain", "-server", server]);
        Dialogue::start(command)
    };
    let plain = ensemble.connect_string();
    let sasl = "-Djava.security.auth.login.config=jaas";
    let mut bob = shell(&plain, sasl);
    bob.expect(&["SaslAuthenticated"]);
    bob.call("create /own hidden auth::r", &["Created /own"]);
    bob.call("getAcl /own", &["'sasl,'bob"]);
    shell(
        &plain,
        &format!("{sasl} -Dzookeeper.sasl.clientconfig=Wrong"),
    )
    .expect(&["AuthFailed"]);

    let tls = "-Dzookeeper.client.secure=true \
        -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty \
        -Dzookeeper.ssl.keyStore.location=bob.p12 -Dzookeeper.ssl.keyStore.password=secret \
        -Dzookeeper.ssl.trustStore.location=server.pem";
    let mut holder = shell(&format!("localhost:{port}"), tls);
    holder.expect(&["SyncConnected"]);
    holder.call("whoami", &[&format!("x509: {subject}")]);
    holder.call("get /own", &["hidden"]);
}
