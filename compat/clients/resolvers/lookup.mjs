// Usage: node lookup.mjs SERVER:PORT TYPE/NAME...
// Prints a line of JSON for each question: the list that c-ares has found, or its error.
import { Resolver } from "node:dns/promises";

const [server, ...questions] = process.argv.slice(2);
const resolver = new Resolver();
resolver.setServers([server]);
const asText = { SRV: ({ name, port }) => `${name}:${port}`, TXT: (strings) => strings.join("") };
for (const question of questions) {
  const [kind, name] = question.split("/");
  const result = await resolver.resolve(name, kind).then((found) => found.map(asText[kind] ?? String), String);
  console.log(JSON.stringify(result));
}
