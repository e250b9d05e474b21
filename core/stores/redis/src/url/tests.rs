use super::*;

fn parse(text: &str) -> Result<RedisUrl> {
    RedisUrl::parse(text)
}

#[test]
fn parses_every_part() {
    let url = parse("rediss://us%40er:p%3Aw@[::1]:7000/3?prefix=a%20b:&ca=/etc/ca.pem").unwrap();
    let expected = RedisUrl {
        tls: true,
        host: "::1".to_owned(),
        port: 7000,
        username: Some("us@er".to_owned()),
        password: Some("p:w".to_owned()),
        database: 3,
        prefix: "a b:".to_owned(),
        tls_options: Box::new(TlsOptions { ca: Some("/etc/ca.pem".into()), ..Default::default() }),
        ..parse("redis://h").unwrap()
    };
    assert_eq!(url, expected);
    assert_eq!(url.to_string(), "rediss://***@[::1]:7000/3?prefix=a+b%3A&ca=%2Fetc%2Fca.pem");
    let plain = parse("redis://localhost").unwrap();
    assert_eq!((plain.port, plain.database, plain.password), (6379, 0, None));
    assert_eq!(parse("redis://:pw@h").unwrap().password.as_deref(), Some("pw"));
}

#[test]
fn dialects_round_trip() {
    for (text, dialect, dual) in [
        ("redis://h:1", Dialect::Plain, None),
        ("redis://h:1?dialect=redisson", Dialect::Redisson, None),
        ("redis://h:1?dual=python-redis-lock", Dialect::Plain, Some(Dialect::PythonRedisLock)),
        ("redis://h:1?dialect=pottery&dual=plain", Dialect::Pottery, Some(Dialect::Plain)),
        ("redis://h:1?prefix=new%3A&dual=redisson", Dialect::Plain, Some(Dialect::Redisson)),
    ] {
        let url = parse(text).unwrap();
        assert_eq!((url.dialect, url.dual), (dialect, dual), "{text}");
        assert_eq!(url.to_string(), text);
    }
    for dialect in Dialect::ALL {
        assert_eq!(Dialect::named(dialect.name()).unwrap(), dialect);
    }
}

#[test]
fn rejects_two_layouts_on_one_key() {
    for text in [
        "redis://h?dual=plain",
        "redis://h?dual=redisson",
        "redis://h?dialect=redisson&dual=plain",
        "redis://h?dual=pottery&dialect=pottery",
        "redis://h?prefix=mutex%3A&dual=redis-semaphore",
    ] {
        let error = parse(text).expect_err(text);
        assert!(error.message().contains("the same key"), "{text}: {error}");
    }
    parse("redis://h?dialect=redisson&prefix=x&dual=redisson").unwrap();
}

#[test]
fn errors_name_the_invalid_part() {
    for (text, fragment) in [
        ("redis://h/x", "database"),
        ("redis://h/-1", "database"),
        ("redis://h?prefx=1", "prefx"),
        ("redis://h?dialect=redison", "plain, python-redis-lock, pottery, redis-semaphore"),
        ("redis://h?dual=", "unknown dialect"),
        ("redis://h?ca=/x", "rediss"),
        ("redis://h?prefix={app}:", "brace"),
        ("redis://h?keyPrefix=app:&dialect=redis-semaphore", "prefix=app:mutex:"),
        ("redis://h?keyPrefix=app:&dual=plain", "prefix=app:mutex:"),
        ("redis://h?lua=no", "unknown parameter"),
        ("redis://h#x", "'#'"),
        ("redis://a:1,b:2", "redis+cluster://"),
        ("redis://h/1?db=2", "two databases"),
        ("redis://:a@h?password=b", "more than one password"),
        ("redis://:a@h?password_file=/b", "more than one password"),
        ("redis://h?ssl_cert_reqs=none", "rediss"),
        ("rediss://h?ssl_cert_reqs=maybe", "none, optional or required"),
        ("rediss://h?ssl_keyfile=/k", "ssl_certfile"),
        ("redis://h?protocol=4", "2 or 3"),
        ("redis://h?wait_replicas=1&wait_timeout_ms=0", "wait_timeout_ms"),
        ("redis://h?sentinel_password=x", "redis+sentinel://"),
        ("redis://h?address_map=a:1=b:2", "redis+cluster://"),
        ("redis+cluster://h?address_map=a:1", "HOST:PORT=HOST:PORT"),
        ("redis+cluster://h?dual=pottery", "different slots"),
        ("redis+sentinel://h", "service"),
        ("redis+sentinel://h/main?confirm_primary=0", "yes or no"),
        ("redis+cluster://h?confirm_primary=no", "redis+sentinel://"),
        ("unix://tmp/redis.sock", "unix:///"),
        ("unix:///", "unix:///"),
        ("redis://:%FF@h", "password"),
    ] {
        let error = parse(text).expect_err(text);
        assert_eq!(error.kind(), leasehold_engine::ErrorKind::InvalidInput);
        assert!(error.message().contains(fragment), "{text}: {error}");
    }
}

#[test]
fn other_libraries_spellings_are_equivalent() {
    for (text, canonical) in [
        ("valkey://h//", "redis://h:6379"),
        ("valkeys://h/2/", "rediss://h:6379/2"),
        ("redis://h?db=2&socket_timeout=5&family=6", "redis://h:6379/2"),
        ("redis://h?keyPrefix=app:", "redis://h:6379?prefix=app%3A"),
        ("redis://h?username=u&password=p", "redis://u:p@h"),
        ("rediss://h?ssl_ca_certs=/c&ssl_cert_reqs=CERT_REQUIRED", "rediss://h?ca=/c"),
        ("rediss://h?ssl_certfile=/both", "rediss://h?ssl_certfile=/both&ssl_keyfile=/both"),
        ("redis+socket://:p@/r.sock?virtual_host=1", "unix:///r.sock?db=1&password=p"),
        ("valkey+sentinel://a,b/main", "redis+sentinel://a:26379,b:26379/main/0"),
    ] {
        assert_eq!(parse(text).unwrap(), parse(canonical).unwrap(), "{text}");
    }
}

#[test]
fn displayed_urls_round_trip() {
    for text in [
        "unix:///a%20b/r.sock?db=2&prefix=p",
        "redis://h:1?password_file=f&protocol=2",
        "rediss://h:1?ssl_certfile=c&ssl_keyfile=k&ssl_cert_reqs=none",
        "rediss+sentinel://a:1,[::1]:2/my%2Fservice/3?ssl_check_hostname=false",
        "redis+sentinel://a:1/main?confirm_primary=no",
        "redis+cluster://a:1,b:2?wait_replicas=1&wait_timeout_ms=50&address_map=a%3A1%3Dc%3A3",
    ] {
        assert_eq!(parse(text).unwrap().to_string(), text);
    }
}

#[test]
fn socket_path_must_name_a_file() {
    for text in ["unix:///run/..", "unix:///run/", "unix:///run%2F..%2Fr.sock"] {
        assert!(parse(text).unwrap_err().message().contains("must name a file"), "{text}");
    }
}

#[test]
fn no_output_shows_a_password() {
    for text in [
        "redis://h?password=canary&canary=canary",
        "redis+sentinel://h/main?sentinel_password=canary&canary",
        "redis+sentinel://:canary@h/main?sentinel_password=canary",
        "redis+cluster://h:1,password=canary",
        "unix://:canary/canary@/r.sock",
        "unix://:canary@/canary@/r.sock",
        "unix:///r.sock?password=canary",
    ] {
        let output = format!("{:?}", parse(text));
        assert!(!output.contains("canary"), "{text} gives {output}");
    }
}
