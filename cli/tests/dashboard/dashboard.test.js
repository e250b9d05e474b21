// Tests the dashboard in headless Chromium. Run them with `make test-dashboard`.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

import { WRITE_TOKEN, click, shows, test } from "./helpers.js";

/** Fills in and submits the confirmation dialog. */
async function confirm(page, action, reason, token = WRITE_TOKEN) {
  await page.getByLabel("Reason").fill(reason);
  await page.locator("#confirm").getByLabel("Write token").fill(token);
  await click(page.locator("#confirm"), "button", action);
}

const overflows = (all) => all.some((it) => it.scrollWidth > it.clientWidth);

async function closeDialogs(page) {
  await click(page.locator("#confirm"), "button", "Close");
  await click(page.locator("#details"), "button", "Close");
}

test("a force release needs a reason and the token, and passes the lock on", async (fixture) => {
  await fixture.contend("job", "--note", "stuck").expect(/held/);
  const waiter = fixture.contend("job", "--note", "next in line");
  const { page } = await fixture.serve();
  await click(page, "link", "job");
  await shows(page, ".queue", "next in line");
  await click(page, "button", "Force release");

  await confirm(page, "Force release", "");
  await page.locator("[name=reason]:invalid").waitFor();
  await confirm(page, "Force release", "an intruder", "not-the-right-token");
  await shows(page, "#confirm .error", "the write token is missing or wrong");
  await shows(page, ".holders", "stuck");

  await confirm(page, "Force release", "the host is down");
  await shows(page, "#confirm", "The lease was force-released.");
  await waiter.expect(/held/);
  await shows(page, ".holders", "next in line");
  await closeDialogs(page);
  await click(page, "link", "Audit log");
  await shows(page, "tbody tr", /job.*the host is down.*force released/);
  assert.equal(await page.locator("tbody tr").count(), 1);
});

test("a confirmation does not apply to a later holder", async (fixture) => {
  const first = fixture.contend("job", "--note", "first");
  await first.expect(/held/);
  fixture.contend("job", "--note", "second");
  const { page } = await fixture.serve();
  await click(page, "link", "job");
  await click(page, "button", "Force release");
  await first.stop();
  await shows(page, ".holders", "second");
  await confirm(page, "Force release", "too late");
  await shows(page, "#confirm", "This lease had already ended");
});

test("markup in names, notes and reasons is shown as text, also on a phone", async (fixture) => {
  const markup = `"><img src=x onerror=alert(1)><script>alert(2)</script>`;
  const name = `${markup}\u202e#&${"long".repeat(40)}`;
  await fixture.contend(name, "--note", markup).expect(/held/);
  fixture.contend(name, "--note", markup);
  const { page } = await fixture.serve({ viewport: { width: 360, height: 740 } });
  const check = async (selector) => {
    await shows(page, selector, markup);
    assert.equal(await page.locator(":is(main, dialog) :is(img, script)").count(), 0);
    assert.equal(await page.locator("html, dialog, .card").evaluateAll(overflows), false);
  };
  await check("td .note");
  await shows(page, "a.name", `${markup}\\u{202e}#&`);
  await click(page, "link", "Wait-for graph");
  await check("a.node");
  await page.locator("a.node").click();
  await check(".queue");
  await click(page, "button", "Request release");
  await check("#confirm-target");
  await page.getByLabel("Grace period").fill("1");
  await confirm(page, "Request release", markup);
  await shows(page, "#confirm", "the lock is still held");
  await closeDialogs(page);
  await click(page, "link", "Audit log");
  await check("td.reason");
});

test("a protected server asks for its token, and a read-only one offers no actions", async (fixture) => {
  await fixture.contend("job").expect(/held/);
  const env = { LEASEHOLD_READ_TOKEN: "token-for-reading", LEASEHOLD_WRITE_TOKEN: "" };
  const { page } = await fixture.serve({ env });
  await page.getByLabel("Read token").fill("wrong");
  await click(page, "button", "Sign in");
  await shows(page, "#sign-in", "The token was rejected.");
  await page.getByLabel("Read token").fill(env.LEASEHOLD_READ_TOKEN);
  await click(page, "button", "Sign in");
  await click(page, "link", "job");
  await shows(page, "#details", "This server is read-only");
  assert.equal(await page.locator("[data-action]").count(), 0);
});

test(
  "an outage of the store or the server is shown, and the page recovers",
  async (fixture) => {
    const redis = fixture.start("deployment", ["redis"]);
    const [proxied, direct] = (await redis.expect(/^ready (.*)/)).split(" ");
    await fixture.contend("job", "--store", direct).expect(/held/);
    const { server, page } = await fixture.serve({ args: ["--store", proxied] });
    await shows(page, "tbody", "job");
    redis.stdin.write("unplug\n");
    await shows(page, "#problem", "The store is unreachable");
    await page.locator("tbody").waitFor({ state: "detached" });
    redis.stdin.write("plug\n");
    await shows(page, "tbody", "job");
    await page.locator("#problem").waitFor({ state: "hidden" });
    await server.stop();
    await shows(page, "#problem", "leasehold serve is not responding");
  },
  { needs: "redis" },
);

test("a store that is down is named, and the other store's locks are shown", async (fixture) => {
  await fixture.contend("job").expect(/held/);
  const config = join(fixture.dir, "locks.toml");
  const stores = `stores.main.url = "${fixture.url}"\nstores.other.url = "redis://127.0.0.1:1"`;
  writeFileSync(config, `${stores}\ndefaults.store = "main"`);
  const { page } = await fixture.serve({ args: ["--config", config] });
  await shows(page, "#problem", "The store “other” is unreachable");
  await shows(page, "#connection", "1 of 2 down");
  await shows(page, "tbody", "job");
});

test("the page keeps its data and shows its age while the server hangs or is gone", async (fixture) => {
  await fixture.contend("job").expect(/held/);
  const { server, page } = await fixture.serve();
  await shows(page, "tbody", "job");
  await shows(page, "#connection .badge", "live");
  server.kill("SIGSTOP");
  await shows(page, "#connection .badge", /\d+s old/);
  server.kill("SIGCONT");
  await shows(page, "#connection .badge", "live");
  await server.stop();
  await shows(page, "#connection .badge", /offline, \d+s old/);
  await shows(page, "tbody", "job");
});

test("a job without a process is overdue, and keeps its outcome, also on a phone", async (fixture) => {
  const name = `<b>${"long".repeat(40)}`;
  const options = ["--every", "100ms", "--grace", "1s", "--", "/no/such/program"];
  await fixture.start("leasehold", ["cron", name, ...options]).exited;
  const { page } = await fixture.serve({ viewport: { width: 360, height: 740 } });
  await click(page, "link", "Jobs 1");
  await shows(page, "tbody tr", /<b>long.*every 100ms.*overdue.*failed/);
  assert.equal(await page.locator("html, .card").evaluateAll(overflows), false);
  await click(page, "link", "Alerts");
  await shows(page, "tbody tr", /LeaseholdJobOverdue.*firing/);
});

test(
  "10,000 locks can be paged and searched",
  async (fixture) => {
    fixture.url = await fixture.start("deployment", ["redis"]).expect(/^ready \S+ (\S+)/);
    await fixture.start("many-locks", [fixture.url, "order:", "10000"]).expect(/held/);
    const { page } = await fixture.serve();
    await shows(page, "footer", "1–50 of 10,000 locks");
    assert.ok((await page.locator("*").count()) < 1000, "only one page of locks is rendered");
    await click(page, "link", "Next");
    await shows(page, "footer", "51–100 of");
    await page.getByLabel("Search").fill("order:9999");
    await shows(page, "footer", "of 1 lock");
    await click(page, "link", "order:9999");
    await shows(page, ".holders", "rust@");
  },
  { needs: "redis" },
);

test(
  "an alert on the server's metrics appears in the history",
  async (fixture) => {
    await fixture.contend("job").expect(/held/);
    const scraped = new URL((await fixture.serve()).page.url()).host;
    const rules = [
      { alert: "LeaseholdHeld", expr: "leasehold_store_longest_hold_seconds > 0" },
      { alert: "Unrelated", expr: "vector(1)" },
    ];
    const config = {
      global: { scrape_interval: "1s", evaluation_interval: "1s" },
      rule_files: ["rules.yml"],
      scrape_configs: [{ job_name: "leasehold", static_configs: [{ targets: [scraped] }] }],
    };
    writeFileSync(
      join(fixture.dir, "rules.yml"),
      JSON.stringify({ groups: [{ name: "test", rules }] }),
    );
    writeFileSync(join(fixture.dir, "prometheus.yml"), JSON.stringify(config));
    const prometheus = fixture.start(
      join(process.env.LEASEHOLD_SERVERS, "prometheus/bin/prometheus"),
      [
        `--config.file=${fixture.dir}/prometheus.yml`,
        `--storage.tsdb.path=${fixture.dir}/data`,
        "--web.listen-address=127.0.0.1:0",
      ],
    );
    const address = await prometheus.expect(/"Listening on".* address=(\S+)/, prometheus.stderr);

    const { page } = await fixture.serve({ args: ["--prometheus", `http://${address}`] });
    // The page asks for alerts only a few times a minute.
    while (!(await (await fetch(`${page.url()}api/alerts`)).json()).alerts?.length)
      await setTimeout(250);
    await click(page, "link", "Alerts");
    await shows(page, "tbody tr", /LeaseholdHeld.*group=other.*firing/);
    assert.equal(await page.locator("tbody tr").count(), 1);
  },
  { needs: "prometheus" },
);

test("the demo shows a deadlock, a dry run, a recommendation, sagas and charts", async (fixture) => {
  const demo = fixture.start("demo-dashboard", ["--listen", "127.0.0.1:0"]);
  const page = await fixture.open(await demo.expect(/(http:\S+)/));
  await click(page, "link", "Wait-for graph");
  await shows(page, ".notice", /possible deadlock.*account:alice, account:bob/);
  await click(page, "link", "Audit log");
  await shows(page, "tbody tr", /report:daily.*dry run/);
  await click(page, "link", "Policies");
  await shows(page, "tbody tr", /import:.*Raise the ttl/);
  await page.getByRole("link", { name: "Sagas" }).click();
  await shows(page, "tbody tr", /order-1.*failed.*the refund was refused/);
  await shows(page, "tbody tr", /order-2.*abandoned/);
  assert.equal(await page.locator(".chart:has(polyline)").count(), 4);
  assert.deepEqual(await demo.stop(), [0, null]);
});
