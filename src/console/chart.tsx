import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { Point } from "./series.ts";
import { clockTime, UNKNOWN } from "./text.ts";

const HEIGHT = 150;
/** Of the value axis: room for each character of its longest label, and the gap to the plot. */
const CHARACTER_PX = 7;
const AXIS_GAP_PX = 12;
/** Least range of the time axis, for a page that was just opened. */
const SHOWN_S_MIN = 60;
/** Between two times on the axis, which have no seconds. */
const STEPS_S = [60, 120, 300, 600];

/** Between two values on an axis of whole numbers. */
const WHOLE_STEPS = Array.from({ length: 16 }, (_, power) => 10 ** power).flatMap((unit) => [
  unit,
  2 * unit,
  5 * unit,
]);

export interface ChartKind<Value> {
  readonly title: string;
  readonly print: (value: number) => string;
  /** The axis reaches at least so far. */
  readonly least: number;
  readonly isWhole?: true;
  /** Their colours are `--line-1` and `--line-2` in style.css. */
  readonly lines: readonly {
    readonly name: string;
    readonly of: (value: Value) => number | undefined;
  }[];
}

/** Lines over time, which are interrupted where a value is unknown. The caption has the values under the pointer. */
export function Chart<Value>(props: {
  readonly kind: ChartKind<Value>;
  readonly points: readonly Point<Value>[];
}) {
  const { kind, points } = props;
  const { title, print, lines } = kind;
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(undefined);
  const [pointed, setPointed] = useState<number>();
  useEffect(() => {
    const element = place.current;
    if (element === null) return;
    const draw = () => {
      const data = chart.current?.data ?? dataOf(kind, []);
      chart.current?.destroy();
      const hooks = { setCursor: [({ cursor }: uPlot) => setPointed(cursor.idx ?? undefined)] };
      chart.current = new uPlot({ ...optionsOf(kind, element.clientWidth), hooks }, data, element);
    };
    draw();
    const sized = new ResizeObserver(() =>
      chart.current?.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    sized.observe(element);
    const theme = matchMedia("(prefers-color-scheme: dark)");
    theme.addEventListener("change", draw);
    return () => {
      theme.removeEventListener("change", draw);
      sized.disconnect();
      chart.current?.destroy();
    };
  }, []);
  useEffect(() => chart.current?.setData(dataOf(kind, points)), [points]);
  const shown = points.at(pointed ?? -1);
  const textOf = (of: (value: Value) => number | undefined) => {
    if (shown?.value === undefined) return UNKNOWN;
    const value = of(shown.value);
    return value === undefined ? "–" : print(value);
  };
  return (
    <figure class="card chart">
      <figcaption>
        <strong>{title}</strong>
        {pointed !== undefined && shown !== undefined && (
          <span>{clockTime(BigInt(Math.round(shown.unixS * 1e6))).slice(11, 19)}</span>
        )}
        {lines.map(({ name, of }, at) => (
          <span key={name}>
            <i class={`line-${at + 1}`} /> {name} <b>{textOf(of)}</b>
          </span>
        ))}
      </figcaption>
      {/* The caption says the same in words. */}
      <div ref={place} aria-hidden="true" />
    </figure>
  );
}

/** uPlot leaves a gap at null. */
function dataOf<Value>(
  { lines }: ChartKind<Value>,
  points: readonly Point<Value>[],
): uPlot.AlignedData {
  return [
    points.map(({ unixS }) => unixS),
    ...lines.map(({ of }) =>
      points.map(({ value }) => (value === undefined ? null : (of(value) ?? null))),
    ),
  ];
}

function optionsOf<Value>(kind: ChartKind<Value>, width: number): uPlot.Options {
  const { lines, print, least, isWhole } = kind;
  const style = getComputedStyle(document.documentElement);
  const colorOf = (name: string) => style.getPropertyValue(name).trim();
  const [stroke, grid] = [colorOf("--soft"), { stroke: colorOf("--border"), width: 1 }];
  const font = "11px system-ui";
  return {
    width,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: { range: shownTimes },
      y: { range: (_, __, max) => [0, Math.max(max * 1.1, least)] },
    },
    axes: [
      {
        stroke,
        grid: { show: false },
        ticks: { show: false },
        font,
        size: 24,
        space: 80,
        incrs: STEPS_S,
        values: (_, ticks) => ticks.map(hourAndMinute),
      },
      {
        stroke,
        grid,
        ticks: { show: false },
        font,
        ...(isWhole && { incrs: WHOLE_STEPS }),
        size: (_, labels) => AXIS_GAP_PX + CHARACTER_PX * longestOf(labels),
        values: (_, ticks) => ticks.map((tick) => print(tick)),
      },
    ],
    series: [
      {},
      ...lines.map(({ name }, at) => {
        const color = colorOf(`--line-${at + 1}`);
        return {
          label: name,
          stroke: color,
          fill: `${color}18`,
          width: 1.5,
          points: { show: false, size: 4, filter: singles },
        };
      }),
    ],
  };
}

/** uPlot passes null until it has labels. */
function longestOf(labels: readonly string[] | null): number {
  return Math.max(0, ...(labels ?? []).map(({ length }) => length));
}

/** Until the first sample has come there are no times: it is now. For a single one uPlot would propose a whole day. */
function shownTimes({ data: [times] }: uPlot): [number, number] {
  const last = times.at(-1) ?? Date.now() / 1_000;
  return [Math.min(times[0] ?? last, last - SHOWN_S_MIN), last];
}

/** Values without neighbours, which no line goes through: they are drawn as points. */
function singles(chart: uPlot, line: number): number[] {
  const values = chart.data[line] ?? [];
  const has = (at: number) => typeof values[at] === "number";
  return [...values.keys()].filter((at) => has(at) && !has(at - 1) && !has(at + 1));
}

function hourAndMinute(unixS: number): string {
  const date = new Date(unixS * 1_000);
  return `${date.getHours()}:${`${date.getMinutes()}`.padStart(2, "0")}`;
}
