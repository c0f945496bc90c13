import { shortened } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import {
  type KafkaConfigName,
  kafkaConfigLengthMax,
} from "../../topics/definitions/kafka-configs.ts";
import { CONFIGS, type Config, itemsOf } from "./config-table.ts";

/* The syntax of the values of configs. */

export const SHOWN_CHARACTERS_MAX = 100;

/** A valid value in the form in which Kafka describes it, or the reason why it is not valid. */
type Parsed = { readonly value: string } | { readonly why: string };

export function parseValue(name: KafkaConfigName, given: string): Parsed {
  const parsed = parseType(CONFIGS[name], given.trim());
  if ("why" in parsed) return parsed;
  const lengthMax = kafkaConfigLengthMax(name);
  if (parsed.value.length <= lengthMax && /^[ -~]*$/.test(parsed.value)) return parsed;
  return { why: `expected at most ${lengthMax} ASCII characters` };
}

/** @returns the value as Kafka describes it @throws INVALID_CONFIG */
export function checkedValue(name: KafkaConfigName, given: string): string {
  const parsed = parseValue(name, given);
  if ("why" in parsed) throw refusal(name, given, parsed.why);
  return parsed.value;
}

export function refusal(name: string, value: string, why: string): KafkaError {
  const message = `Cannot set ${name} to "${shortened(value, SHOWN_CHARACTERS_MAX)}": ${why}`;
  return new KafkaError("INVALID_CONFIG", "SETTING_INVALID", message);
}

/** Longer texts are refused before they are split. */
const GIVEN_LENGTH_MAX = 4_096;

function parseType({ min = 0, type, words }: Config, text: string): Parsed {
  if (text.length > GIVEN_LENGTH_MAX) return { why: "it is too long" };
  if (type === "int" || type === "long") {
    const max = 2n ** (type === "int" ? 31n : 63n) - 1n;
    const isValid = /^[+-]?\d{1,19}$/.test(text) && BigInt(text) >= min && BigInt(text) <= max;
    return isValid
      ? { value: `${BigInt(text)}` }
      : { why: `expected an integer from ${min} to ${max}` };
  }
  if (type === "double") {
    const isValid = text !== "" && Number(text) >= 0 && Number(text) <= 1;
    return isValid ? { value: printRatio(Number(text)) } : { why: "expected a number from 0 to 1" };
  }
  const single = type === "boolean" ? text.toLowerCase() : text;
  const items = type === "list" ? [...new Set(itemsOf(text))] : [single];
  const allowed = type === "boolean" ? ["true", "false"] : words;
  if (allowed === undefined || items.every((item) => allowed.includes(item)))
    return { value: items.join(",") };
  return { why: `expected one of ${allowed.join(", ")}` };
}

/** As Java prints a double: 1.0, 0.01, 1.0E-4. */
function printRatio(ratio: number): string {
  const text = ratio === 0 || ratio >= 0.001 ? `${ratio}` : ratio.toExponential();
  return text.replace(/^(\d)(?!\.)/, "$1.0").replace("e", "E");
}
