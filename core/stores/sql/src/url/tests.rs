use leasehold_engine::ErrorKind;
use leasehold_net::TlsVerify;

use super::*;

fn parse(text: &str) -> SqlUrl {
    SqlUrl::parse(text).expect(text)
}

#[test]
fn parses_every_part() {
    let url = parse("postgresql://us%40er:p,w@a,[::1]:2/my%20db?schema=ops&listen=no");
    assert_eq!((&*url.user, url.password.as_deref()), ("us@er", Some("p,w")));
    assert_eq!(url.hosts, [("a".to_owned(), 5432), ("::1".to_owned(), 2)]);
    assert_eq!((&*url.database, url.schema.as_deref(), url.listen), ("my db", Some("ops"), false));
    assert_eq!(url.to_string(), "postgres://***@a:5432,[::1]:2/my%20db?schema=ops&listen=no");
    assert_eq!(parse("mariadb://u@h/db").to_string(), "mysql://***@h:3306/db");
    let url = parse("postgres://u@h/d?table=jobs&schema=ops&dialect=shedlock");
    assert_eq!(url.table("locks"), "\"ops\".jobs");
}

#[test]
fn only_the_url_names_the_schema() {
    for (query, schema) in [
        ("", Some("public")),
        ("options=-c%20jit%3Doff", Some("public")),
        ("options=-c%20search_path%3DOps,public", Some("ops")),
        ("options=-csearch_path=a%20--SEARCH-PATH=%22My-App%22,%5C%20b", Some("My-App")),
        ("options=-csearch_path=$user&schema=ops", Some("ops")),
        ("options=-csearch_path=$user,public", None),
        ("options=-csearch_path=", None),
        ("schema=pg_temp", None),
    ] {
        match SqlUrl::parse(&format!("postgres://u@h/d?{query}")) {
            Ok(url) => assert_eq!(Some(url.schema_or_default()), schema),
            other => assert!(schema.is_none() && format!("{other:?}").contains("schema")),
        }
    }
}

#[test]
fn tls_modes_follow_the_vendors_clients() {
    for (text, required, verify) in [
        ("postgres://u@h/d", false, Some(TlsVerify::None)),
        ("postgres://u@h/d?sslmode=disable", false, None),
        ("postgres://u@h/d?sslmode=require", true, Some(TlsVerify::None)),
        ("postgres://u@h/d?sslmode=require&sslrootcert=ca", true, Some(TlsVerify::Ca)),
        ("postgres://u@h/d?sslrootcert=system", true, Some(TlsVerify::Full)),
        ("postgres://u@h/d?sslrootcert=system&sslmode=prefer", true, Some(TlsVerify::Full)),
        ("postgres://u@h/d?sslmode=verify-full", true, Some(TlsVerify::Full)),
        ("mysql://u@h/d?ssl-ca=ca", true, Some(TlsVerify::Ca)),
        ("mysql://u@h/d?ssl-mode=VERIFY_IDENTITY", true, Some(TlsVerify::Full)),
    ] {
        let url = parse(text);
        assert_eq!((url.require_tls, url.tls.map(|it| it.verify)), (required, verify), "{text}");
    }
}

#[test]
fn errors_name_the_invalid_part() {
    for (text, fragment) in [
        ("postgres://h/d", "no user"),
        ("mysql://u@h", "database"),
        ("postgres://u@h/d&password=secret", "database"),
        ("postgres://u@h/d?sslmode=yes", "TLS mode"),
        ("postgres://u@h/d?sslmode=verify-ca", "no CA file"),
        ("postgres://u@h/d?sslcert=c", "its key"),
        ("postgres://u@h/d?table_prefix=a;b", "table_prefix"),
        ("postgres://u@h/d?max_connections=0", "2 to 1000"),
        ("postgres://u:p@h/d?password_file=f", "both"),
        ("mysql://u@h/d?dialect=spring", "expected shedlock"),
        ("mysql://u@h/d?table=t", "needs dialect=shedlock"),
        ("mysql://u@h/d?table_prefix=t&dialect=shedlock", "use table"),
        ("postgres://u@/d", "no host"),
        ("postgres://u@h/d?user=other", "more than one user"),
        ("postgres://u@h/d?dbname=other", "two databases"),
        ("postgres://u@h/d?host=a,b&port=1,2,3", "one for each host"),
        ("postgres://u@h/d?host=a/b", "value for host"),
        ("postgres://u@/d?host=/run&sslmode=require", "Unix socket"),
        ("postgres://u@h/d?connect_timeout=1s", "whole seconds"),
        ("postgres://u@h/d?sslmod=require", "\"sslmod\""),
        ("jdbc:mariadb://u@h/d?timezone=UTC&dialect=shedlock", "time zone"),
        ("mysql://u@h/d?schema=s", "\"schema\""),
    ] {
        let error = SqlUrl::parse(text).expect_err(text);
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains(fragment), "{text}: {error}");
    }
}

#[test]
fn other_drivers_forms_are_translated() {
    const POSTGRES: &str = "postgres://u:p@h/d";
    const MYSQL: &str = "mysql://u:p@h/d";
    for (foreign, own) in [
        ("postgresql+psycopg://u:p@h/d?keepalives_idle=30&gssencmode=disable", POSTGRES),
        ("postgresql://u:p@h/d?connection_limit=1&pool_timeout=20&pgbouncer=false", POSTGRES),
        ("postgis://u:p@h/d?serverVersion=15&charset=utf8&pool=5&supa=base-pooler.x", POSTGRES),
        ("postgresql://?host=h&dbname=d&user=u&password=p", POSTGRES),
        ("jdbc:postgresql://h/d?user=u&password=p&reWriteBatchedInserts=true", POSTGRES),
        ("mysql+pymysql://u:p@h/d?charset=utf8mb4", MYSQL),
        ("mysql2://u:p@h/d?reconnect=true&schema=public", MYSQL),
        ("jdbc:mariadb:sequential://h/d?user=u&password=p&serverTimezone=UTC", MYSQL),
        ("jdbc:mysql://h/d?user=u@h&password=a+b", "mysql://u%40h:a%20b@h/d"),
        ("postgres://u@h/d?password=a+b", "postgres://u:a%2Bb@h/d"),
        ("postgres://u@/d?host=a:1&host=::1", "postgres://u@a:1,[::1]/d"),
        ("postgres://u@/d?host=a,b&port=1,2", "postgres://u@a:1,b:2/d"),
        ("postgres://u@localhost:1/d?host=/run/a:b", "postgres://u@%2Frun%2Fa%3Ab:1/d"),
        ("mysql://u@localhost/d?socket=(/run/s)", "mysql://u@%2Frun%2Fs/d"),
        ("postgres://u@h/d?pgbouncer=true", "postgres://u@h/d?listen=no"),
        ("jdbc:mysql://u@h/d?connectTimeout=1500", "mysql://u@h/d?connect_timeout=2"),
        ("jdbc:postgresql://u@h/d?connectTimeout=15", "postgres://u@h/d?connect_timeout=15"),
        ("jdbc:postgresql://u@h/d?ApplicationName=a", "postgres://u@h/d?application_name=a"),
    ] {
        let url = parse(foreign);
        assert!(url == parse(own), "{foreign} is read as {url}");
        assert_eq!(parse(&url.to_string()).to_string(), url.to_string());
    }
    assert_eq!(parse("jdbc:postgresql://u@h/d?currentSchema=Ops,b").schema_or_default(), "ops");
}

#[test]
fn other_drivers_tls_switches_are_honoured() {
    for (text, mode) in [
        ("postgres://u@h/d?ssl=true", "require"),
        ("postgres://u@h/d?ssl=false", "disable"),
        ("postgres://u@h/d?ssl=true&sslmode=disable", "require"),
        ("postgres://u@h/d?ssl=false&sslmode=require", "require"),
        ("postgres://u@h/d?sslmode=require&sslaccept=strict", "verify-full"),
        ("postgresql+asyncpg://u@h/d?ssl=verify-full", "verify-full"),
        ("jdbc:postgresql://u@h/d?ssl", "verify-full"),
        ("jdbc:postgresql://u@h/d?ssl=true&sslmode=require", "require"),
        (
            "jdbc:postgresql://u@h/d?ssl&sslfactory=org.postgresql.ssl.NonValidatingFactory",
            "require",
        ),
        ("jdbc:mysql://u@h/d?useSSL=false", "disable"),
        ("jdbc:mysql://u@h/d?useSSL=true&requireSSL=false", "require"),
        ("jdbc:mysql://u@h/d?useSSL=true&verifyServerCertificate=true", "verify-full"),
        ("jdbc:mariadb://u@h/d?useSsl=true", "verify-full"),
        ("jdbc:mariadb://u@h/d?useSsl=true&trustServerCertificate=true", "require"),
        ("mysql://u@h/d?sslaccept=accept_invalid_certs", "require"),
        (r#"mysql://u@h/d?ssl={"rejectUnauthorized":true}"#, "verify-full"),
        ("mysql://u@h/d?tls=true", "verify-full"),
        ("mysql://u@h/d?tls=true&ssl-mode=PREFERRED", "verify-full"),
        ("mysql://u@h/d?ssl-mode=VERIFY_IDENTITY&sslmode=disable", "verify-full"),
        ("mysql://u@h/d?tls=skip-verify", "require"),
        ("mysql+pymysql://u@h/d?ssl_verify_identity=true", "verify-full"),
    ] {
        assert_eq!(parse(text).parameter("sslmode"), Some(mode), "{text}");
    }
    let prisma = parse("mysql://u@h/d?sslcert=ca&sslaccept=strict").tls.unwrap();
    assert_eq!((prisma.ca.as_deref(), prisma.identity), (Some("ca"), None));
}

#[test]
fn no_security_setting_is_ignored() {
    for parameter in [
        "gssencmode=require",
        "require_auth=scram-sha-256",
        "sslcrl=file",
        "sslpassword=p",
        "sslidentity=file",
        "ssl_min_protocol_version=TLSv1.3",
        "sslfactory=com.example.Pinning",
        "ssl=Amazon%20RDS",
        "tls=custom",
        "verifyServerCertificate=maybe",
        "trustCertificateKeyStoreUrl=file",
        "enabledTLSProtocols=TLSv1.3",
        "allowPublicKeyRetrieval=false",
        "connection_limit=5?sslmode=verify-full",
        "serverTimezone=UTC;useSSL=true",
        "application_name=a?password=p",
    ] {
        for scheme in ["postgres", "jdbc:mysql"] {
            SqlUrl::parse(&format!("{scheme}://u@h/d?{parameter}")).expect_err(parameter);
        }
    }
}
