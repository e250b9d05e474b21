-- The ledger. The library's FencingTable adds the table `fencing_tokens`.
PRAGMA journal_mode = WAL;

CREATE TABLE account (
    id      INTEGER PRIMARY KEY,
    balance INTEGER NOT NULL
);

CREATE TABLE audit (
    sequence    INTEGER PRIMARY KEY,
    -- JSON: the transfer, its worker, its fencing tokens, and the risk and compliance results.
    record      TEXT NOT NULL,
    -- SHA-256, in hexadecimal, of the previous row's hash followed by this row's record.
    hash        TEXT NOT NULL,
    -- Makes retries safe: a worker can die after its commit and before its response.
    transfer_id INTEGER AS (json_extract(record, '$.id')) UNIQUE
);
