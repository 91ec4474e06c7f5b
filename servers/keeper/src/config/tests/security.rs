use super::*;

const JAAS: &str = "java.security.auth.login.config=DIR/jaas";

/// Returns the users of a JAAS file as `name:password`.
fn users(file: &str, lines: &str) -> Result<Vec<String>, String> {
    let site = Site::new();
    site.write("jaas", file);
    let config = site.load(&format!("{LEAST}{JAAS}\n{lines}"))?;
    assert!(!format!("{config:?}").contains("hunter2"));
    let users = config.security.users.into_iter().flatten();
    Ok(users.map(|(name, it)| format!("{name}:{}", it.0)).collect())
}

#[test]
fn every_syntax_of_jaas_is_read() {
    let file = r#"
        /* user_no="x" */
        Client { com.sun.security.auth.module.Krb5LoginModule required user_c=c; };
        // Server { m required user_no="x"; };
        Server{org.apache.zookeeper.server.auth.DigestLoginModule required
            user_bob = "hunter2" // a comment
            user_a-b.c=bare "user_é@x"='//;"}'
            user_escapes="\"\\\t\101\477\q" user_empty="" debug=true;
            other.Module optional user_super="old";
        };
        Other { m required user_other="x"; };"#;
    let found = users(file, "SASLAuthenticationProvider.superPassword=new").unwrap();
    let expected = [
        "a-b.c:bare",
        "bob:hunter2",
        "empty:",
        "escapes:\"\\\tA'7q",
        "super:new",
        "é@x://;\"}",
    ];
    assert_eq!(found, expected);
    assert_eq!(users(file, "sasl.serverconfig=Other").unwrap(), ["other:x"]);
}

#[test]
fn a_faulty_jaas_file_is_refused_by_its_line_without_its_text() {
    for (file, part) in [
        (
            "Server {\n m required user_a=\"hunter2;\n};",
            "line 2 must close",
        ),
        (
            "Server {\n m required user_a=\"hunter2\"\n};",
            "line 3 must continue",
        ),
        (
            "/*\n*/Server { m required user_a hunter2; };",
            "line 2 must continue",
        ),
        ("Server { m required user_a=hunter2; }", "its end must"),
        (
            "Server { m required user_a=\"${hunter2}\"; };",
            "a property",
        ),
        (
            "Server {\ncom.sun.security.auth.module.Krb5LoginModule required; };",
            "line 2 asks for Kerberos",
        ),
    ] {
        let error = users(file, "").unwrap_err();
        assert!(
            error.contains(part) && !error.contains("hunter2"),
            "{error}"
        );
    }
    let site = Site::new();
    site.write("jaas", "");
    let config = site.load(&format!("{LEAST}{JAAS}")).unwrap();
    assert_warnings(&config, &["so SASL is off"]);
}

#[test]
fn incomplete_security_is_refused() {
    let site = Site::new();
    fs::write(site.0.path().join("k.jks"), [0xfe, 0xed, 0xfe, 0xed, 0]).unwrap();
    site.write("k.pem", "-----BEGIN ENCRYPTED PRIVATE KEY-----");
    let secure = "secureClientPort=2281\nssl.clientAuth=none\nssl";
    let refuses = |lines: &str, part| {
        assert_error(
            site.load(&format!("dataDir=DIR\nclientPort=1\n{lines}")),
            &[part],
        );
    };
    let keytool = r#"keytool -importkeystore -srckeystore "k.jks" -destkeystore "k.jks.p12""#;
    for (line, part) in [
        ("keyStore.location=DIR/k.jks", keytool),
        ("keyStore.location=DIR/k.pem", "its key is encrypted"),
        ("keyStore.location=DIR/myid", "must have a certificate"),
        #[cfg(unix)]
        ("keyStore.location=/dev/zero", "larger than 1 MiB"),
        ("clientAuth=yes", "need, want or none"),
        ("enabledProtocols=TLSv1.1", "\"TLSv1.2\", \"TLSv1.3\""),
        (
            "ciphersuites=TLS_RSA_WITH_AES_128_CBC_SHA",
            "\"TLS_AES_128_GCM_SHA256\"",
        ),
    ] {
        refuses(&format!("{secure}.{line}"), part);
    }

    for lines in [
        "",
        "skipACL=yes\nclientPortAddress=127.0.0.1",
        "skipACL=yes\nenforce.auth.enabled=true\nenforce.auth.schemes=digest",
    ] {
        refuses(&format!("synod.ctl.port=1\n{lines}"), "a backup bypasses");
    }

    for (line, part) in [
        ("", "enforce.auth.schemes must be set"),
        ("enforce.auth.schemes=,", "would refuse every client"),
        (
            "enforce.auth.schemes=sasl,x509",
            "would refuse every client",
        ),
    ] {
        refuses(&format!("enforce.auth.enabled=true\n{line}"), part);
    }

    for (lines, part) in [
        ("secureClientPort=2281", "ssl.keyStore.location must be set"),
        ("secureClientPortAddress=a", "needs a secureClientPort"),
        (
            &format!("{THREE}sslQuorum=true"),
            "ssl.quorum.keyStore.location must be set",
        ),
        (
            "sessionRequireClientSASLAuth=true",
            "sasl needs java.security",
        ),
        (
            "synod.ctl.port=1\nskipACL=yes\nsynod.ctl.admins=ops",
            "synod.ctl.certificate must be set",
        ),
        (
            "ssl.keystore.password=x",
            "did you mean ssl.keyStore.password?",
        ),
        ("zookeeper.sslQuorum=true", "did you mean sslQuorum?"),
        (JAAS, "cannot be used"),
        ("kerberos.removeRealmFromPrincipal=true", "no Kerberos"),
        ("quorum.auth.enableSasl=true", "with sslQuorum"),
    ] {
        refuses(lines, part);
    }
}

#[test]
fn an_option_in_a_script_that_restricts_a_port_refuses_the_start_until_it_is_copied() {
    let site = Site::new();
    for line in [
        "admin.enableServer=false",
        "admin.serverAddress=127.0.0.1",
        "sslQuorum=true",
    ] {
        site.write("java.env", &format!("JVMFLAGS=-Dzookeeper.{line}"));
        assert_error(site.load(LEAST), &["java.env:1", "copy it into zoo.cfg"]);
        site.load(&format!("{LEAST}{line}")).unwrap();
    }
}

#[test]
fn a_server_waits_only_for_an_init_that_can_reach_it() {
    let waits = "dataDir=DIR\nclientPort=2181\nsynod.waitForInit=true\nskipACL=yes\n";
    let load = |lines: &str| Site::new().load(&format!("{waits}{lines}"));
    assert_error(load("synod.ctl.port=2191"), &["needs server lines"]);
    assert_error(load(THREE), &["needs synod.ctl.port"]);
    load("server.1=a:2888:3888\nstandaloneEnabled=false\nsynod.ctl.port=2191").unwrap();
}
