// Editing the rules of a policy: mistakes are underlined where they are, and explained below.
import type { JSX } from "preact";
import { useMemo, useRef } from "preact/hooks";
import { CodeField } from "../code-field";
import { type Mistake, lineOf, mistakesIn } from "../rules";

const EXAMPLES: [string, string][] = [
  ["Read keys below a folder", 'key_prefix "folder/" {\n  policy = "read"\n}\n'],
  ["Write keys below a folder", 'key_prefix "folder/" {\n  policy = "write"\n}\n'],
  ["Register a service", 'service "name" {\n  policy = "write"\n}\n'],
  ["Find all services", 'service_prefix "" {\n  policy = "read"\n}\nnode_prefix "" {\n  policy = "read"\n}\n'],
  ["Locks", 'session_prefix "" {\n  policy = "write"\n}\n'],
];

export function RulesField({ value, onChange, readOnly }: { value: string; onChange: (value: string) => void; readOnly: boolean }): JSX.Element {
  const field = useRef<HTMLTextAreaElement>(null);
  const mistakes = useMemo(() => mistakesIn(value), [value]);
  const show = ({ from, to }: Mistake) => {
    field.current?.focus();
    field.current?.setSelectionRange(from, to);
  };
  return (
    <div class="field">
      <label for="rules"><strong>Rules</strong></label>
      {!readOnly && (
        <p class="actions">
          <span class="hint">Add:</span>
          {EXAMPLES.map(([name, text]) => (
            <button key={name} type="button" class="button small" onClick={() => onChange(value && !value.endsWith("\n") ? `${value}\n${text}` : value + text)}>{name}</button>
          ))}
        </p>
      )}
      <CodeField
        id="rules" fieldRef={field} value={value} marks={mistakes} readOnly={readOnly}
        aria-invalid={mistakes.length > 0} aria-describedby="rules-mistakes" onInput={onChange}
      />
      <ul id="rules-mistakes" class="plain-list" role="status">
        {mistakes.map((mistake) => (
          <li key={mistake.from} class="problem">
            <button type="button" class="button small" onClick={() => show(mistake)}>{lineOf(value, mistake)}</button> {mistake.text}
          </li>
        ))}
      </ul>
    </div>
  );
}
