// Data of nodes: bytes, and the forms in which people read them.

/**
 * Returns the text that the bytes are, or null if they are none: not UTF-8, or with control characters.
 * @param {Uint8Array} bytes
 */
export function textOf(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it looks for
    return /[\0-\x08\x0e-\x1a\x1c-\x1f\x7f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

/**
 * Returns a text as a field for editing has it, and the way back. A field knows only one kind of line end, so a text with several
 * cannot be edited without changing them: null.
 * @param {string} text
 * @returns {{shown: string, stored: (edited: string) => string} | null}
 */
export function editable(text) {
  const ends = new Set(text.match(/\r\n|\r|\n/g) ?? []);
  if (ends.size > 1) {
    return null;
  }
  const [end = "\n"] = ends;
  return { shown: text.replaceAll(end, "\n"), stored: (edited) => edited.replaceAll("\n", end) };
}

/** Most spaces of indentation in all lines. Their number grows with the square of the nesting depth. */
const MAX_INDENTATION = 4_000_000;

/**
 * Returns JSON with a line for each member, or null if the text is none or is nested too deeply. Numbers and strings keep
 * their letters: to read and write them again would change long numbers.
 * @param {string} text
 */
export function indented(text) {
  try {
    if (typeof JSON.parse(text) !== "object") {
      return null;
    }
  } catch {
    return null;
  }
  let [depth, spaces] = [0, 0];
  const line = () => {
    spaces += 2 * depth;
    return spaces > MAX_INDENTATION ? "" : `\n${"  ".repeat(depth)}`;
  };
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  const lines = tokens
    .map((token, at) => {
      switch (token) {
        case "{":
        case "[":
          if (/[}\]]/.test(tokens[at + 1] ?? "")) {
            return token;
          }
          depth += 1;
          return token + line();
        case "}":
        case "]":
          if (/^[{[]$/.test(tokens[at - 1] ?? "")) {
            return token;
          }
          depth -= 1;
          return line() + token;
        case ",":
          return token + line();
        case ":":
          return ": ";
        default:
          return token;
      }
    })
    .join("");
  return spaces > MAX_INDENTATION ? null : lines;
}

/**
 * Splits valid JSON into pieces, each with its kind for highlighting; the kind is empty for punctuation and spaces.
 * @param {string} json
 */
export function tokensOf(json) {
  const pattern = /("(?:[^"\\]|\\.)*")(?=(:)?)|(-?\d[\d.eE+-]*)|(true|false|null)|[^"\dtfn-]+/g;
  return [...json.matchAll(pattern)].map(([text, string, colon, number, literal]) => ({
    text,
    kind: colon ? "key" : string ? "string" : number ? "number" : literal ? "literal" : "",
  }));
}

/**
 * Returns the names and values of a properties file, or null if the text is none.
 * @param {string} text
 * @returns {[string, string][] | null}
 */
export function propertiesOf(text) {
  const lines = text.split(/\r\n|\r|\n/).filter((line) => line.trim() !== "" && !/^\s*[#!]/.test(line));
  const pairs = lines.map((line) => line.match(/^\s*([^\s=:{}"]+)\s*[=:]\s*(.*)$/s));
  if (pairs.length === 0 || pairs.includes(null)) {
    return null;
  }
  return pairs.map((pair) => [pair?.[1] ?? "", pair?.[2] ?? ""]);
}

/** Bytes that are shown as hex. */
const SHOWN = 16_384;

/** @param {Uint8Array} bytes */
export function hexOf(bytes) {
  const lines = [];
  for (let at = 0; at < Math.min(bytes.length, SHOWN); at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex.padEnd(47)}  ${letters}`);
  }
  if (bytes.length > SHOWN) {
    lines.push(`… ${bytes.length - SHOWN} more bytes`);
  }
  return lines.join("\n");
}
