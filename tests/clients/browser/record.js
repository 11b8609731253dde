// record.js URL HTML: both partitions of `large` have values of 100,000 and 17,000,000 letters, with two other bytes and
// HTML behind them.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { play } = require("./console.js");

play(async (ui, html) => {
  const link = (name) => ui.page.getByRole("link", { name, exact: true });
  const value = (letters) => Buffer.concat([Buffer.alloc(letters, "x"), Buffer.from([255, 0]), Buffer.from(html)]);
  const download = async (name, fileName) => {
    const [file] = await Promise.all([ui.page.waitForEvent("download"), link(name).click()]);
    assert.equal(file.suggestedFilename(), fileName);
    return readFileSync(await file.path());
  };
  const get = (fields) => fetch(`${ui.base}/console/download?${new URLSearchParams({ topic: "large", partition: "0", ...fields })}`);

  // On a busy machine, a page may run out of time before it has read a large batch.
  const openUntil = async (page, fields, selector) => {
    const deadline = Date.now() + 60_000;
    do await ui.open(page, { topic: "large", ...fields });
    while (!(await ui.page.locator(selector).count()) && Date.now() < deadline);
  };

  await openUntil("records", { partition: "0", start: "oldest" }, "#record-0-0");
  await ui.page.locator("#record-0-0 summary").click();
  await ui.sees("#record-0-0 dt", "the first 16.0 KiB");
  await link("Open").click();
  await ui.sees("#part-record pre", String.raw`x\xff\u{0}${html}`);
  assert.equal(String(await download("Download the key", "large-0-0.key")), "k");
  const json = JSON.parse(await download("Download as JSON", "large-0-0.json"));
  assert.deepEqual([json.key, json.headers], ["k", [{ key: "h", value: "1" }]]);
  assert.ok(json.value_hex === value(100_000).toString("hex"));

  await openUntil("record", { partition: "1", offset: "1" }, "#part-record pre");
  await ui.sees("#part-record dt", /the first 1\.0 MiB of 16\.2 MiB\s*Open all/);
  assert.ok((await download("Download the value", "large-1-1.value")).equals(value(17_000_000)));
  const opened = await get({ offset: "1", part: "value", inline: "1" });
  assert.equal(opened.headers.get("content-type"), "text/plain; charset=utf-8");
  assert.ok(Buffer.from(await opened.arrayBuffer()).equals(value(17_000_000)));

  for (const [offset, part, status] of [["2", "value", 404], ["-1", "value", 400], ["0", "other", 400], ["1", "json", 409]]) {
    assert.equal((await get({ offset, part })).status, status, `${part} at ${offset}`);
  }
  await ui.open("record", { topic: "large", partition: "0", offset: "2" });
  await ui.sees("#part-record", "No committed record");
});
