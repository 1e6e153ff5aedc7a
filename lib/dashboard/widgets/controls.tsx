/// <reference lib="dom" />
/**
 * The small components that several panels use.
 *
 * @module
 */
import type { AriaAttributes, ComponentChildren, ComponentProps } from "preact";
import { useId } from "preact/hooks";
import { splitName } from "../format.ts";

/** Properties of a field for names, which a browser must not correct. */
export const NO_AUTOCORRECT = { autocomplete: "off", autocapitalize: "off", spellcheck: false } as const;

/** A button that submits no form. */
export function Button(props: ComponentProps<"button">) {
  return <button type="button" {...props} />;
}

interface TruncatedNameProps {
  readonly name: string;
  /** Length of a start that similar names have, too. It is cut first, so that their difference stays in view. */
  readonly shared?: number;
  readonly class?: string;
}

/** A topic, or the name of a group or a client. A narrow column cuts it in the middle. */
export function TruncatedName({ name, shared = 0, class: className = "" }: TruncatedNameProps) {
  const [start, end] = splitName(name);
  if (end === "") return <span class={`cut ${className}`} title={name}>{name}</span>;
  // The style sheet gives each part room for three characters.
  const cut = shared < 3 ? 0 : Math.min(shared, start.length - 3);
  // A screen reader would read the parts as separate words. The role replaces them by the label.
  return (
    <span class={`name ${className}`} title={name} role="img" aria-label={name}>
      {cut > 0 && <span>{start.slice(0, cut)}</span>}
      <span>{start.slice(cut)}</span>
      <span>{end}</span>
    </span>
  );
}

/** The first cell of a row that the user can choose. The arrow keys of a scroller move the focus to its button. */
export function NameCell({ name, shared, ...button }: TruncatedNameProps & AriaAttributes) {
  return (
    <th scope="row">
      <Button tabindex={-1} {...button}>
        <TruncatedName name={name} shared={shared} />
      </Button>
    </th>
  );
}

/** A list of names and their values. */
export function DescriptionList({ facts }: { facts: readonly (readonly [ComponentChildren, ComponentChildren])[] }) {
  return (
    <dl>
      {facts.map(([name, value], index) => (
        <div key={index}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

interface RadioGroupProps<Value> {
  readonly id?: string;
  readonly legend: string;
  readonly options: readonly (readonly [Value, label: string])[];
  /** Holds the selected value, as a signal does. */
  readonly selected: { value: Value };
}

/** A row of radio buttons. */
export function RadioGroup<Value>({ id, legend, options, selected }: RadioGroupProps<Value>) {
  const name = useId();
  return (
    <fieldset id={id} class="choice">
      <legend class="unseen">{legend}</legend>
      {options.map(([value, label]) => (
        <label key={String(value)}>
          <input type="radio" name={name} checked={value === selected.value} onChange={() => selected.value = value} />
          <span>{label}</span>
        </label>
      ))}
    </fieldset>
  );
}

/** Properties of a panel or a dialog. */
export interface PanelProps {
  readonly id: string;
  readonly title: string;
  /** Notes and buttons beside the title. */
  readonly toolbar?: ComponentChildren;
  readonly children: ComponentChildren;
}

/** A part of the page, with a title. */
export function Panel({ id, title, toolbar, children }: PanelProps) {
  return (
    <section id={`${id}-panel`} class={`panel ${id}`} aria-label={title}>
      <div class="bar still">
        <h2>{title}</h2>
        {toolbar}
      </div>
      {children}
    </section>
  );
}
