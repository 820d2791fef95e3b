// What a token or role is given: entries that can be taken away one by one, and a field to add another.
import type { JSX } from "preact";
import { useId, useRef } from "preact/hooks";
import { Button } from "../ui";

interface PickerProps<T> {
  label: string;
  chosen?: T[];
  nameOf: (entry: T) => string;
  entryOf: (name: string) => T;
  /** What can be chosen; nothing: any name. */
  known?: string[];
  placeholder?: string;
  /** The datacenters to which an entry is limited. */
  limitOf?: (entry: T) => string;
  onChange: (entries: T[]) => void;
}

/** Entries that still stand in their field. They are saved like the others, but the next key press replaces them. */
const unfinished = new WeakSet<object>();

export function Picker<T extends object>({ label, chosen = [], nameOf, entryOf, known, placeholder = "Name", limitOf, onChange }: PickerProps<T>): JSX.Element {
  const id = useId();
  // A closed list changes with every key press, on the way to the name that is meant. An open one changes only by a choice.
  const isOpen = useRef(false);
  const added = chosen.filter((entry) => !unfinished.has(entry));
  const text = chosen.filter((entry) => unfinished.has(entry)).map(nameOf).join("");
  const isAdded = (name: string) => added.some((entry) => nameOf(entry) === name);
  const shown = (entry: T) => [nameOf(entry), limitOf?.(entry)].filter(Boolean).join(", ");
  const enter = (name: string) => {
    const entry = entryOf(name);
    unfinished.add(entry);
    onChange(name ? [...added, entry] : added);
  };
  const change = (entries: T[]) => {
    onChange(entries);
    document.getElementById(id)?.focus(); // the button that was pressed is gone or off
  };
  const add = (name: string) => change(name && !isAdded(name) ? [...added, entryOf(name)] : added);
  const pressed = (event: KeyboardEvent) => {
    isOpen.current = event.key === " " || event.key === "F4" || (event.altKey && event.key.startsWith("Arrow"));
    if (event.key !== "Enter" || event.isComposing || text === "") return;
    event.preventDefault();
    add(text);
  };
  return (
    <div class="field">
      <label for={id}><strong>{label}</strong></label>
      <div class="marks">
        {added.map((entry) => (
          <button key={shown(entry)} type="button" class="badge tag chip" onClick={() => change(chosen.filter((each) => each !== entry))} title={`Take ${nameOf(entry)} away`}>
            {shown(entry)}<span class="sr-only"> (take away)</span> <span aria-hidden="true">×</span>
          </button>
        ))}
        {added.length === 0 && <span class="chip hint">{text ? "only this one:" : "none"}</span>}
      </div>
      <div class="adding">
        {known ? (
          <select id={id} value={text} onKeyDown={pressed} onPointerDown={() => { isOpen.current = true; }} onChange={(event) => (isOpen.current ? add : enter)(event.currentTarget.value)}>
            <option value="">Add …</option>
            {known.filter((name) => !isAdded(name)).map((name) => <option key={name} value={name}>{shown(entryOf(name))}</option>)}
          </select>
        ) : (
          <input id={id} value={text} spellcheck={false} autocomplete="off" autocapitalize="off" placeholder={placeholder} onKeyDown={pressed} onInput={(event) => enter(event.currentTarget.value.trim())} />
        )}
        <Button onClick={() => add(text)} disabled={text === ""}>Add<span class="sr-only"> to {label}</span></Button>
      </div>
    </div>
  );
}
