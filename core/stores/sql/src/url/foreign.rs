//! Translates the parameters of other drivers into leasehold's, so that an application's URL works
//! unchanged. An error completes the sentence "the postgres URL …".
//!
//! The sources are the manuals of libpq, pgJDBC, MySQL's and MariaDB's Connector/J, SQLAlchemy's
//! drivers, Prisma, node-postgres, mysql2, Rails, Doctrine, pgx and go-sql-driver.

use leasehold_engine::raw::url::DatabaseScheme;

use super::libpq;
use super::tls::{TlsFlags, TlsMode};

/// Each of leasehold's parameters, with its other [keys](key).
const ALIASES: [(&str, &[&str]); 12] = [
    ("user", &["username"]),
    ("password", &["passwd"]),
    ("host", &["socket", "socketpath", "unixsocket"]),
    ("dbname", &["database"]),
    ("sslmode", &[]),
    ("sslrootcert", &["sslca", "serversslcert"]),
    ("sslcert", &[]),
    ("sslkey", &[]),
    ("channel_binding", &[]),
    ("application_name", &[]),
    ("search_path", &["currentschema", "schemasearchpath"]),
    ("connect_timeout", &["logintimeout"]),
];

/// These tune another driver's pool, statements, conversions or choice among hosts. They affect neither
/// which locks are used nor how the connection is secured.
const IGNORED: &str = "\
    acquiretimeout adapter advisorylocks allowloadlocalinfile allowmultiqueries assumeminserverversion \
    autocommit autoreconnect autoreconnectforpools autosave bignumberstrings binaryparameters \
    binaryprefix binarytransfer characterencoding charactersetresults charset checkouttimeout \
    clientencoding collation commandtimeout connectioncollation connectionlimit connectiontimezone \
    connhealthchecks connmaxage createdatabaseifnotexist datestrings decimalnumbers defaultqueryexecmode \
    defaultrowfetchsize elidesetautocommits enablekeepalive encoding failoverreadonly \
    fallbackapplicationname hostrecheckseconds idleintransactionsessiontimeout idletimeoutmillis \
    interpolateparams loadbalancehosts loc localinfile locktimeout loggerlevel logservererrordetail \
    maintaintimestats max maxallowedpacket maxconnectionlifetime maxidleconnectionlifetime maxlifetime \
    maxoverflow maxpoolsize maxreconnects min minpoolsize multiplestatements multistatements \
    namedplaceholders nullcatalogmeanscurrent parsetime permitmysqlscheme pgbouncer preferquerymode \
    programname querytimeout queuelimit readonly readtimeout reapingfrequency reconnect \
    rewritebatchedinserts rewritebatchedstatements servertimezone serverversion sockettimeout \
    sslcompression statementcachecapacity statementcachemode statementcachesize statementlimit \
    statementtimeout stringtype supa supportbignumbers targetservertype targetsessionattrs tcpkeepalive \
    tcpnodelay tcpusertimeout timeout tinyint1isbit useaffectedrows usecompression usecursorfetch \
    usejdbccomplianttimezoneshift uselegacydatetimecode uselibpqcompat uselocalsessionstate \
    useserverprepstmts usetimezone useunicode waitforconnections workaround writetimeout \
    zerodatetimebehavior";
const IGNORED_PREFIXES: [&str; 5] = ["cache", "keepalive", "pool", "prepare", "prepstmt"];

/// These set the session's time zone, on which the times in ShedLock's table can depend.
const SESSION_TIME_ZONE: [&str; 2] = ["timezone", "forceconnectiontimezonetosession"];

/// Like libpq's [unsupported settings](libpq::harmless_values), for MySQL's drivers.
const UNSUPPORTED: [(&str, &[&str]); 5] = [
    ("allowcleartextpasswords", &["true"]),
    ("allownativepasswords", &["true"]),
    ("allowpublickeyretrieval", &["true"]),
    ("enabledtlsprotocols", TLS_1_2),
    ("tlsversions", TLS_1_2),
];
const TLS_1_2: &[&str] = &["TLSv1.2", "TLSv1.2,TLSv1.3", "TLSv1.3,TLSv1.2"];

pub(super) type Parameters = Vec<(String, String)>;

/// Returns `parameters` with leasehold's names. Unknown ones are passed on unchanged.
pub(super) fn translate(
    scheme: &DatabaseScheme<'_>,
    parameters: &[(String, String)],
) -> Result<Parameters, String> {
    let has = |wanted: &str| parameters.iter().any(|(name, _)| key(name) == wanted);
    let mysql = scheme.store == "mysql";
    let mut flags = TlsFlags::new(scheme);
    let mut translated = Parameters::new();
    for (name, value) in parameters {
        let key = key(name);
        let (name, value) = match key.as_str() {
            key if !matches!(key, "password" | "passwd") && contains_parameter(value) => {
                return Err("has a ; between two parameters: separate them with &".into());
            }
            _ if flags.apply(&key, value)? => continue,
            "pgbouncer" if value == "true" && !mysql => ("listen", "no".to_owned()),
            "connecttimeout" if mysql && name == "connectTimeout" => in_seconds(value),
            "connectiontimeoutmillis" => in_seconds(value),
            // For Prisma, this is the server's certificate.
            "sslcert" if has("sslaccept") && !has("sslkey") => ("sslrootcert", value.clone()),
            "socket" => ("host", value.trim_matches(['(', ')']).to_owned()),
            // Prisma's templates have it on every database.
            "schema" if mysql && value == "public" => continue,
            "applicationname" if mysql => continue,
            key if SESSION_TIME_ZONE.contains(&key) => {
                if mysql && has("dialect") && value != "false" {
                    return Err(format!(
                        "has {name}, but with dialect=shedlock leasehold uses the server's time zone: \
                         see docs/stores/sql.md"
                    ));
                }
                continue;
            }
            key if is_ignored(key, value)? => continue,
            key => (own_name(key).unwrap_or(name), value.clone()),
        };
        translated.push((name.to_owned(), value));
    }
    let stated = translated.iter().filter(|(name, _)| name == "sslmode");
    let stated: Vec<_> = stated.map(|(_, it)| TlsMode::parse(it)).collect::<Result<_, _>>()?;
    if let Some(mode) = flags.mode(stated.iter().max().copied()).filter(|mode| stated != [*mode]) {
        translated.retain(|(name, _)| name != "sslmode");
        translated.push(("sslmode".to_owned(), mode.name().to_owned()));
    }
    Ok(translated)
}

/// Detects `a=1;b=2`, which is how some JDBC drivers separate parameters.
fn contains_parameter(value: &str) -> bool {
    value.split(';').skip(1).any(|rest| rest.contains('='))
}

/// Returns a name in lower case and without separators, because drivers differ in those.
fn key(name: &str) -> String {
    name.replace(['-', '_'], "").to_ascii_lowercase()
}

fn own_name(foreign: &str) -> Option<&'static str> {
    let found =
        ALIASES.iter().find(|(own, others)| key(own) == foreign || others.contains(&foreign));
    found.map(|(own, _)| *own)
}

/// Fails for a security setting whose value leasehold cannot honour.
fn is_ignored(key: &str, value: &str) -> Result<bool, String> {
    let for_mysql = || Some(UNSUPPORTED.iter().find(|(name, _)| *name == key)?.1);
    match libpq::harmless_values(key).or_else(for_mysql) {
        Some(harmless) if harmless.iter().any(|it| it.eq_ignore_ascii_case(value)) => Ok(true),
        Some(_) => Err(format!(
            "has a value of {key} that leasehold does not support, and ignoring it could weaken the \
             connection: remove it if that is acceptable"
        )),
        None => Ok(IGNORED.split(' ').any(|name| name == key)
            || IGNORED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))),
    }
}

/// Converts a timeout in milliseconds. An invalid one is passed on, and rejected later.
fn in_seconds(millis: &str) -> (&'static str, String) {
    let seconds = millis.parse().map(|millis: u32| millis.div_ceil(1000).to_string());
    ("connect_timeout", seconds.unwrap_or_else(|_| millis.to_owned()))
}
