// escapes.js URL NAME: a group, a client and a record of `orders` are named by NAME, which has ESC and U+202E.

const assert = require("node:assert/strict");
const { play } = require("./console.js");

const SHOWN = String.raw`a\u{1b}[2J\u{202e}z`;

play(async (ui, name) => {
  const seesEscaped = async (selector) => {
    await ui.sees(selector, "[2J");
    const html = await ui.page.content();
    assert.ok(!html.includes("\x1b") && !html.includes("\u202e"), ui.page.url());
    await ui.sees(selector, SHOWN);
  };
  for (const page of ["clients", "instances", "topic", "records", "groups"]) {
    await ui.open(page, { topic: "orders" });
    await seesEscaped(".part");
  }
  await ui.page.getByRole("link", { name: SHOWN }).click();
  await seesEscaped("h1");
  await ui.click("Delete");
  await ui.sees("dialog[open] [data-shows]", SHOWN);
  await ui.submit({ confirm: SHOWN });
  await ui.sees("#part-groups", "No consumer groups");
  // A sentence of the node with the name in it.
  await ui.open("group", { group: name });
  await seesEscaped(".failure");
});
