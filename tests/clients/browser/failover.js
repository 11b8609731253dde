// failover.js URL: on a dev cluster of three nodes, kills nodes, watches the elections, and adds a broker.

const assert = require("node:assert/strict");
const { play } = require("./console.js");

play(async (ui) => {
  const { page } = ui;
  await page.goto(ui.base);
  await ui.sees("#part-map", "no topics yet");
  await page.getByRole("link", { name: "Topics", exact: true }).click();
  await ui.click("Create topic");
  await ui.submit({ topic: "orders", partitions: "12", replicas: "3" });
  await ui.sees("#part-topics a", "orders");

  await ui.open("cluster");
  await ui.sees("#status", "Healthy");
  await page.waitForFunction(() => document.querySelectorAll("#node-2 .cells .leader").length === 4);
  await ui.click("Kill", "#node-2");
  await ui.sees("#node-2", "down");
  await ui.sees("#node-2 [data-leaders]", /^0$/);
  assert.equal(await page.locator(".cells .leader").count(), 12, "each partition has a leader on a live node");
  await ui.sees("#part-elections li", /now led by nodes? [^]*node 2[^]*\dm?s/);
  await ui.sees("#part-findings li", /2/);
  await ui.sees("#status", /Degraded[^]*2/);
  await ui.click("Start", "#node-2");
  await ui.sees("#status", "Healthy");

  // The page outlives the node that served it.
  await ui.click("Kill", "#node-1");
  await page.waitForURL((url) => url.origin !== ui.base);
  await ui.sees("#node-1", "down");
  // A verdict may be a second old, so "Healthy" proves the start only after the page has shown another verdict.
  await ui.sees("#status", /Degraded[^]*1/);
  await ui.click("Start", "#node-1");
  await ui.sees("#status", "Healthy");

  await ui.open("brokers");
  await ui.click("Add a broker");
  await ui.sees("#broker-4", "up");
  await ui.click("Balance");
  await ui.sees("dialog[open] .preview", /moves copy/);
  await ui.submit({});
  await ui.sees("#broker-4 [data-replicas]", /^(9|[1-9]\d)$/);
  await ui.sees("#part-moves td", "orders");
  await ui.click("Drain", "#broker-3");
  await ui.submit({});
  await ui.sees("#broker-3", "drained");
  await ui.click("Undrain", "#broker-3");
  await ui.sees("#broker-3", "up");
});
