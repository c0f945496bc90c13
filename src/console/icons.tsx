const PATHS = {
  logo: "M3 5h14M3 10h14M3 15h8",
  topics: "M10 3 2.5 7 10 11l7.5-4zM2.5 10.5 10 14.5l7.5-4M2.5 14 10 18l7.5-4",
  groups: "M2.5 10h15M7 10c3 0 2-5.5 5.5-5.5h5M7 10c3 0 2 5.5 5.5 5.5h5",
  cluster: "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.01M6 14h.01",
  access: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3M10 12v2",
};

/** A decoration beside a text. */
export function Icon({ name }: { readonly name: keyof typeof PATHS }) {
  return (
    <svg class={`icon ${name}`} viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
