// Keeps right-to-left text from reordering what surrounds it. It applies to all rendered text, so no page has to care.
import { type ComponentChildren, Fragment, options } from "preact";

/** Embeddings, overrides and isolates: invisible characters that turn the text after them. */
const CONTROL = String.raw`[\u202a-\u202e\u2066-\u2069]`;
const LETTER = String.raw`[\u0590-\u08ff\u200f\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]`;
const CONTROLS = new RegExp(CONTROL, "g");
/** A control, or right-to-left words with their number. Commas, colons and slashes end them, because they stand between names. */
const RUN = new RegExp(String.raw`(${CONTROL}|${LETTER}(?:[\d _.'"\u200c\u200d-]*${LETTER})*(?:[ _-]?\d+)?)`, "u");
/** A longer text is a value or an output: it is isolated as a whole. */
const SPLIT_MAX = 4096;

const codeOf = (control: string) => `U+${control.charCodeAt(0).toString(16).toUpperCase()}`;

/** For text that cannot have elements: controls are replaced by their code. */
export const withoutControls = (text: string): string => text.replace(CONTROLS, (control) => `<${codeOf(control)}>`);

/** The characters stay as they are, so that copied text is exact. */
function isolated(child: ComponentChildren): ComponentChildren {
  if (Array.isArray(child)) return child.map(isolated);
  if (typeof child !== "string" || !RUN.test(child)) return child;
  if (child.length > SPLIT_MAX) return <bdi dir="ltr" class="whole">{child}</bdi>;
  const parts = child.split(RUN).map((part, at) => (at % 2 ? <bdi data-control={part.match(CONTROLS) && codeOf(part)}>{part}</bdi> : part));
  return <bdi dir="ltr">{parts}</bdi>;
}

export function startBidiIsolation(): void {
  const next = options.vnode;
  options.vnode = (vnode) => {
    const { type } = vnode;
    const props = vnode.props as { children?: ComponentChildren; title?: string };
    if (type === Fragment || (typeof type === "string" && type !== "bdi")) {
      if (props.title) props.title = withoutControls(props.title);
      if (props.children) props.children = type === "option" ? withoutControls([props.children].flat().join("")) : isolated(props.children);
    }
    next?.(vnode);
  };
}
