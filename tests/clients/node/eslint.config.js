const { recommended } = require("@eslint/js").configs;

const globals = { clearTimeout: "readonly", console: "readonly", process: "readonly", setTimeout: "readonly" };

module.exports = [recommended, { languageOptions: { sourceType: "commonjs", globals } }];
