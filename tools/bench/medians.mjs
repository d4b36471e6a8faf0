// How the benchmarks in JavaScript take and print their figures: `median (lowest–highest)` with three significant digits, as medians.py.
const THREE_DIGITS = { minimumSignificantDigits: 3, maximumSignificantDigits: 3 };
const rounded = (value) => (value === 0 ? "0" : value.toLocaleString("en-US", THREE_DIGITS));

export function median(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

export const spread = (rounds) => `${rounded(median(rounds))} (${rounded(Math.min(...rounds))}–${rounded(Math.max(...rounds))})`;
export const ratio = (ours, theirs) => (median(theirs) === 0 ? "-" : `**${rounded(median(ours) / median(theirs))}**`);

export const row = (...cells) => console.log(`| ${cells.join(" | ")} |`);
export const header = (...cells) => console.log(`\n| ${cells.join(" | ")} |\n|---|${"---:|".repeat(cells.length - 1)}`);

/** Calls each function once in a round, and returns a list of results for each. */
export async function inTurns(cases, rounds) {
  const results = cases.map(() => []);
  for (let round = 0; round < rounds; round++) {
    for (const [at, measure] of cases.entries()) results[at].push(await measure());
  }
  return results;
}
