//! Resource-side checks of fencing tokens.

use leasehold::fencing::{FencingValidator, etcd, http, redis, sql, validate_token};
use leasehold::{Name, Result};
use macro_rules_attribute::apply;

use crate::message::{Request, Spec, Visitor, input, record};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.request::<FencingTableSql>();
    visitor.request::<FencingColumnSql>();
    visitor.request::<FormatHeader>();
    visitor.request::<ParseHeader>();
    visitor.request::<GetEtcdCondition>();
    visitor.request::<GetFencingConstants>();
    visitor.spec::<OpenValidator>();
    visitor.request::<ValidateToken>();
    visitor.request::<RemoveResource>();
}

/// The statements for a table of fencing tokens.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct TableSql {
    create: String,
    /// To be run in order, each with the resource and the token. The last changes one row, or none if
    /// the token is stale.
    validate: Vec<String>,
    remove: String,
}

/// Returns the statements for a table.
#[apply(input)]
struct FencingTableSql {
    vendor: String,
    name: String,
    param_style: String,
}

impl Request for FencingTableSql {
    type Response = TableSql;

    async fn run(self, _: Handle) -> Result<TableSql> {
        let table = sql::FencingTable::new(self.vendor.parse()?, &self.name)?;
        let table = table.style(self.param_style.parse()?);
        Ok(TableSql { create: table.create(), validate: table.validate(), remove: table.remove() })
    }
}

/// The fragments for a column that stores a row's fencing token.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct ColumnSql {
    definition_sql: String,
    set_sql: String,
    where_sql: String,
}

/// Returns the fragments for a column. `placeholder` stands for the token.
#[apply(input)]
struct FencingColumnSql {
    vendor: String,
    name: String,
    placeholder: String,
}

impl Request for FencingColumnSql {
    type Response = ColumnSql;

    async fn run(self, _: Handle) -> Result<ColumnSql> {
        let sql::FencingColumn { definition_sql, set_sql, where_sql, .. } =
            sql::FencingColumn::new(self.vendor.parse()?, &self.name, &self.placeholder)?;
        Ok(ColumnSql { definition_sql, set_sql, where_sql })
    }
}

/// The content of the HTTP header that carries a fencing token.
#[apply(record)]
struct FencingHeader {
    /// The lock's name.
    lock: String,
    /// The lease's fencing token.
    fencing_token: u64,
}

/// Returns the value of the HTTP header.
#[apply(input)]
struct FormatHeader {
    lock: String,
    fencing_token: u64,
}

impl Request for FormatHeader {
    type Response = String;

    async fn run(self, _: Handle) -> Result<String> {
        Ok(http::format_header(&Name::new(self.lock)?, validate_token(self.fencing_token)?))
    }
}

/// Parses the value of the HTTP header.
#[apply(input)]
struct ParseHeader {
    value: String,
}

impl Request for ParseHeader {
    type Response = FencingHeader;

    async fn run(self, _: Handle) -> Result<FencingHeader> {
        let (lock, fencing_token) = http::parse_header(&self.value)?;
        Ok(FencingHeader { lock: lock.as_str().to_owned(), fencing_token })
    }
}

/// The comparison for an etcd transaction that is true only while etcd has a lease: the key's create
/// revision equals the given one.
#[apply(record)]
struct EtcdCondition {
    /// The holder's key.
    key: String,
    /// The revision at which the key was created.
    create_revision: u64,
}

/// Returns the condition of a single lease.
#[apply(input)]
struct GetEtcdCondition {}

impl Request for GetEtcdCondition {
    type Response = EtcdCondition;

    async fn run(self, handle: Handle) -> Result<EtcdCondition> {
        let etcd::Condition { key, create_revision, .. } =
            etcd::condition(handle.get::<LeaseHandle>()?.single()?)?;
        Ok(EtcdCondition { key, create_revision })
    }
}

/// The constants for HTTP and Redis.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct FencingConstants {
    http_header: &'static str,
    http_stale_status: u32,
    redis_script: &'static str,
    /// The start of the script's error for a stale token.
    redis_stale_error: &'static str,
}

/// Returns the constants.
#[apply(input)]
struct GetFencingConstants {}

impl Request for GetFencingConstants {
    type Response = FencingConstants;

    async fn run(self, _: Handle) -> Result<FencingConstants> {
        Ok(FencingConstants {
            http_header: http::HEADER,
            http_stale_status: http::STALE_STATUS.into(),
            redis_script: redis::SCRIPT,
            redis_stale_error: redis::STALE,
        })
    }
}

/// Creates an in-process record of the highest token of each resource.
#[apply(input)]
struct OpenValidator {}

impl Spec for OpenValidator {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(FencingValidator::default()))
    }
}

/// Fails if a validator has seen a higher token for the resource.
#[apply(input)]
struct ValidateToken {
    resource: String,
    fencing_token: u64,
}

impl Request for ValidateToken {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<FencingValidator>()?.validate(&self.resource, self.fencing_token)
    }
}

/// Removes a resource from a validator.
#[apply(input)]
struct RemoveResource {
    resource: String,
}

impl Request for RemoveResource {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<FencingValidator>()?.remove(&self.resource);
        Ok(())
    }
}
