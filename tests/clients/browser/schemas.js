// schemas.js URL HTML: the subject orders-value has two versions, and the second has HTML in its documentation. The topic
// orders has two records of it. Another subject has the HTML as its name.

const assert = require("node:assert/strict");
const { play } = require("./console.js");

play(async (ui, html) => {
  await ui.open("schemas");
  await ui.page.getByRole("link", { name: html, exact: true }).click();
  await ui.sees("h1", html);
  await ui.sees("#part-subject pre", '"long"');

  await ui.open("subject", { subject: "orders-value" });
  await ui.sees("#part-subject ins", JSON.stringify(html));
  await ui.sees("#part-subject", "Version 2 reads the records of version 1.");
  await ui.page.getByRole("link", { name: "orders", exact: true }).click();
  await ui.sees("#record-0-0 summary", '{"id":1,"customer":{"age":17}}');

  await ui.click("Send a record");
  await ui.submit({ value: '{"id": 3, "customer": {}}' });
  await ui.sees("dialog[open] .outcome", "Order.customer.age");
  await ui.submit({ value: '{"id": 3, "customer": {"age": 70}}' });
  await ui.sees("#toasts", "at offset 2");

  const found = async (fields) => {
    await ui.open("records", { topic: "orders", ...fields });
    return ui.page.locator("#part-records details").evaluateAll((records) => records.map((record) => record.id));
  };
  assert.deepEqual(await found({ where: "customer.age >= 18 and id != 3" }), ["record-0-1"]);
  assert.deepEqual(await found({ search: '"age":70' }), ["record-0-2"]);
  await ui.open("record", { topic: "orders", partition: "0", offset: "2" });
  await ui.sees("#part-record pre", '"age": 70');
  await ui.sees("#part-record a", "orders-value, version 2");
});
