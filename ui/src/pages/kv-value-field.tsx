// The field in which a value is typed as text or base64, or taken from a file.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { asText, fromBase64, fromText, toBase64 } from "../bytes";
import { CodeField } from "../code-field";
import { formatJson, jsonProblem } from "../json";
import { wrap } from "../settings";
import { toast } from "../toasts";
import { Button, Segmented } from "../ui";

/** Text fields turn every line end into LF; what they cannot give back is edited as base64. */
type LineEnds = "LF" | "CR LF" | "mixed";

function lineEnds(text: string): LineEnds {
  const crlf = text.match(/\r\n/g)?.length ?? 0;
  const cr = text.match(/\r/g)?.length ?? 0;
  const lf = text.match(/\n/g)?.length ?? 0;
  if (cr === 0) return "LF";
  return cr === crlf && lf === crlf ? "CR LF" : "mixed";
}

type Mode = "Text" | "Base64";

interface Shown {
  mode: Mode;
  content: string;
  /** null: the bytes are no text. */
  ends: LineEnds | null;
}

/** Bytes as a text field shows them: as base64 if that is wanted, or if it could not give back the text. */
function show(bytes: Uint8Array, wanted: Mode = "Text"): Shown {
  const text = asText(bytes);
  const ends = text === null ? null : lineEnds(text);
  if (text === null || ends === "mixed" || wanted === "Base64") return { mode: "Base64", content: toBase64(bytes), ends };
  return { mode: "Text", content: text.replaceAll("\r\n", "\n"), ends };
}

export interface Draft {
  bytes: Uint8Array | null;
  problem: string;
}

interface FieldProps {
  initial: Uint8Array;
  label: string;
  /** JSON is checked when it is meant to be JSON. */
  isJson: boolean;
  onChange: (draft: Draft) => void;
  focus?: boolean;
}

/** Text, base64 or a file, as bytes. */
export function ValueField({ initial, label, isJson, onChange, focus }: FieldProps): JSX.Element {
  const [shown, setShown] = useState(() => show(initial));
  const { mode, content, ends } = shown;
  const [file, setFile] = useState("");
  const field = useRef<HTMLTextAreaElement>(null);
  useEffect(() => {
    // Scrolling to the end of a long text would hide the warnings above it.
    if (focus) field.current?.focus({ preventScroll: true });
  }, []);

  const changed = (value: string) => {
    setShown({ ...shown, content: value });
    setFile("");
    onChange(read(value));
  };
  const read = (value: string): Draft => {
    if (mode === "Text") return { bytes: fromText(ends === "CR LF" ? value.replaceAll("\n", "\r\n") : value), problem: "" };
    try {
      return { bytes: fromBase64(value.replace(/\s+/g, "")), problem: "" };
    } catch {
      return { bytes: null, problem: "This is no base64 text" };
    }
  };
  const switchTo = (wanted: Mode) => {
    const { bytes } = read(content);
    if (!bytes || wanted === mode) return;
    const next = show(bytes, wanted);
    if (next.mode === wanted) setShown(next);
    else toast("These bytes are no text that a text field can keep", "warn");
  };
  const problem = isJson && mode === "Text" && content.trim() !== "" ? jsonProblem(content) : null;

  return (
    <div class="editor">
      <div class="value-head">
        <Segmented label="Edit as" choices={["Text", "Base64"] as const} current={mode} onChoose={switchTo} />
        {mode === "Text" && ends === "CR LF" && <span class="hint">Line ends are CR LF and stay so.</span>}
        {ends === null && mode === "Base64" && <span class="hint">This value is no text, so it is edited as base64.</span>}
        {ends === "mixed" && mode === "Base64" && <span class="hint">Its line ends are mixed, which only base64 keeps.</span>}
        {isJson && mode === "Text" && (
          <>
            <Button kind="small" disabled={problem !== null} onClick={() => changed(formatJson(content))}>Format</Button>
            <Button kind="small" disabled={problem !== null} onClick={() => changed(formatJson(content, true))}>Compact</Button>
          </>
        )}
        <label class="button small file-button">
          Replace from a file
          <input
            type="file"
            class="sr-only"
            onChange={(event) => {
              const chosen = event.currentTarget.files?.[0];
              if (!chosen) return;
              void chosen.arrayBuffer().then((buffer) => {
                const bytes = new Uint8Array(buffer);
                setShown(show(bytes));
                setFile(chosen.name);
                onChange({ bytes, problem: "" });
              });
            }}
          />
        </label>
        {file && <span class="hint">from {file}</span>}
      </div>
      <CodeField fieldRef={field} aria-label={label} value={content} wraps={wrap.value === "on"} onInput={changed} />
      {problem && (
        <p class="problem" role="status">Not valid JSON at line {problem.line}, column {problem.column}: {problem.message}</p>
      )}
    </div>
  );
}
