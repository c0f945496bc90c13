import { Budget } from "../../base/budget.ts";
import { NODE_BUDGETS, sizeOf } from "../../base/budget-table.ts";

/** The budgets of the coordinator of Kafka's groups. */
export type CoordinatorMemory = ReturnType<typeof createCoordinatorMemory>;

export function createCoordinatorMemory(settings: { readonly kafkaGroupBytesMax: number }) {
  return {
    kafka_members: new Budget(sizeOf(NODE_BUDGETS.kafka_members, settings)),
    kafka_offset_cache: new Budget(sizeOf(NODE_BUDGETS.kafka_offset_cache, settings)),
  };
}
