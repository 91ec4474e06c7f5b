// Adjusts the search of mdBook, which gives all pages the same weight and finds only the beginnings of words.

// "Restoring a backup" is also a heading on a page of synod-keeper. The page
// for most readers must come first, so the pages that match here get a part of their score.
const WEIGHTS = [
  [/CHANGELOG|^reference\.html|^repository\/bench\//, 0.4],
  [/^repository\/(dev|leaderless|servers\/keeper)\//, 0.6],
  [/^repository\/|^reference\//, 0.85],
];

// What an operator types in an emergency, and the section that must come first. The index prefers
// headings, and ours use other words. The section must still contain a word of the search.
const FIRST = [
  [/leader (keeps chang|flap)|flapping/i, "operating/deployment.html#changing-the-election-time-out"],
  [/downgrad|^roll ?back$/i, "releases.html#upgrading-a-cluster"],
  [/corrupt/i, "operating/disk.html#damaged-files"],
];

const unweighted = elasticlunr.Index.prototype.search;
elasticlunr.Index.prototype.search = function (words, options) {
  const tokens = elasticlunr.tokenizer(words).flatMap((word) => tokensFor(word, this));
  const results = unweighted.call(this, tokens.join(" "), options);
  for (const result of results) {
    const page = window.search.doc_urls[result.ref];
    result.score *= WEIGHTS.find(([pattern]) => pattern.test(page))?.[1] ?? 1;
  }
  const first = FIRST.find(([pattern]) => pattern.test(words))?.[1];
  const isFirst = (result) => window.search.doc_urls[result.ref] === first;
  return results.sort((a, b) => isFirst(b) - isFirst(a) || b.score - a.score);
};

// The index has `admin.backup_into` as one token. If no token begins with a word, such as
// `backup_into`, this returns the tokens that contain it after a sign.
function tokensFor(word, { pipeline, index: { body } }) {
  const [stem] = pipeline.run([word]);
  if (!stem || body.expandToken(stem).length > 0) return [word];
  const all = [..."abcdefghijklmnopqrstuvwxyz"].flatMap((letter) => body.expandToken(letter));
  return [word, ...all.filter((token) => token.split(/\W+/).some((part) => part.startsWith(stem))).slice(0, 10)];
}
