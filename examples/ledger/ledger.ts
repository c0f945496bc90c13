/** The events, aggregates and commands of a ledger. The key of a customer is `ID/`, and that of an account is `ID/NAME`. */
import { createHash } from "node:crypto";
import { type Duration, deleteKeys, type Log } from "proglog";
import { z } from "zod";
import { type AggregateType, type Command, createStore, Refusal } from "./store.ts";

const amount = z.int().positive();
const Event = z.discriminatedUnion("type", [
  z.object({ type: z.literal("Registered"), name: z.string() }),
  z.object({ type: z.literal("AccountAdded"), account: z.string() }),
  z.object({ type: z.literal("Opened") }),
  z.object({ type: z.literal("Deposited"), amount }),
  z.object({ type: z.literal("Withdrawn"), amount }),
  z.object({ type: z.literal("Billed"), invoice: z.string(), amount }),
  z.object({ type: z.literal("Reminded"), invoice: z.string() }),
  z.object({ type: z.literal("Paid"), invoice: z.string() }),
]);
export type Event = z.infer<typeof Event>;

const CUSTOMER: AggregateType<{ name: string; accounts: string[] }, Event> = {
  evolve(state, event) {
    if (event.type === "Registered") return { name: event.name, accounts: [] };
    if (state && event.type === "AccountAdded") state.accounts.push(event.account);
    return state;
  },
};

interface Account {
  balance: number;
  unpaid: { invoice: string; amount: number }[];
}

const ACCOUNT: AggregateType<Account, Event> = {
  snapshotEvery: 100,
  evolve(state, event) {
    if (event.type === "Opened") return { balance: 0, unpaid: [] };
    if (!state) return undefined;
    let { balance, unpaid } = state;
    if (event.type === "Deposited") balance += event.amount;
    if (event.type === "Withdrawn") balance -= event.amount;
    if (event.type === "Billed") unpaid = [...unpaid, event];
    if (event.type === "Paid") unpaid = unpaid.filter(({ invoice }) => invoice !== event.invoice);
    return { balance, unpaid };
  },
};

/** A tombstone keeps its key, so the key of a claim is not the name itself. */
const claimOf = (name: string) => createHash("sha256").update(name.toLowerCase()).digest("hex");

function part(text: string): string {
  if (!/^[\w-]+$/.test(text)) throw new Refusal(`"${text}" is not a valid ID`);
  return text;
}

async function loadAccount({ load }: Command<Event>, key: string) {
  const { state, append } = await load(ACCOUNT, key);
  if (!state) throw new Refusal(`There is no account ${key}`);
  const withdraw = (amount: number) => {
    if (amount > state.balance) throw new Refusal(`Account ${key} has only ${state.balance}`);
    append({ type: "Withdrawn", amount });
  };
  const unpaid = (invoice: string) => state.unpaid.find((one) => one.invoice === invoice);
  return { append, withdraw, unpaid };
}

/** Creates the topics that do not exist yet. The first argument of each command is its ID, which the caller chooses. */
export async function openLedger(log: Log, partitions = 12) {
  const events = await log.createTopic("events", { partitions, keyIndex: "on", schema: Event });
  const snapshots = await log.createTopic("snapshots", {
    compaction: true,
    schema: z.object({ state: z.unknown(), nextOffset: z.int() }),
  });
  const names = await log.createTopic("names", { compaction: true, schema: z.string() });
  const reminders = await log.createQueue("reminders", "ledger", {
    afterDeadLetter: "continue",
    schema: z.object({ account: z.string(), invoice: z.string() }),
  });
  const { execute } = createStore(log, { events, snapshots });

  return {
    events,

    register: (id: string, customer: string, name: string) =>
      execute(id, async ({ load, transaction }) => {
        const { state, append } = await load(CUSTOMER, `${part(customer)}/`);
        if (state) throw new Refusal(`Customer ${customer} exists`);
        const [claim] = await transaction.latest(names, [claimOf(name)]);
        if (claim && !claim.isDeletion) throw new Refusal(`The name ${name} is taken`);
        transaction.append(names, { key: claimOf(name), value: customer });
        append({ type: "Registered", name });
      }),

    open: (id: string, customer: string, name: string) =>
      execute(id, async ({ load }) => {
        const account = `${part(customer)}/${part(name)}`;
        const owner = await load(CUSTOMER, `${customer}/`);
        const { state, append } = await load(ACCOUNT, account);
        if (!owner.state) throw new Refusal(`There is no customer ${customer}`);
        if (state) throw new Refusal(`Account ${account} exists`);
        owner.append({ type: "AccountAdded", account });
        append({ type: "Opened" });
      }),

    deposit: (id: string, account: string, amount: number) =>
      execute(id, async (command) => {
        (await loadAccount(command, account)).append({ type: "Deposited", amount });
      }),

    withdraw: (id: string, account: string, amount: number) =>
      execute(id, async (command) => (await loadAccount(command, account)).withdraw(amount)),

    transfer: (id: string, from: string, to: string, amount: number) =>
      execute(id, async (command) => {
        if (from === to) throw new Refusal("A transfer needs two accounts");
        const [source, target] = await Promise.all([
          loadAccount(command, from),
          loadAccount(command, to),
        ]);
        source.withdraw(amount);
        target.append({ type: "Deposited", amount });
      }),

    bill: (id: string, account: string, invoice: string, amount: number, due: Duration = "3d") =>
      execute(id, async (command) => {
        const { append, unpaid } = await loadAccount(command, account);
        if (unpaid(invoice)) throw new Refusal(`Invoice ${invoice} exists`);
        append({ type: "Billed", invoice, amount });
        const reminder = { key: `${account}/${part(invoice)}`, value: { account, invoice } };
        command.transaction.append(reminders, reminder, { delay: due });
      }),

    pay: (id: string, account: string, invoice: string) =>
      execute(id, async (command) => {
        const { append, withdraw, unpaid } = await loadAccount(command, account);
        const billed = unpaid(invoice);
        if (!billed) throw new Refusal(`There is no unpaid invoice ${invoice}`);
        withdraw(billed.amount);
        append({ type: "Paid", invoice });
        command.transaction.append(reminders, { key: `${account}/${invoice}`, isDeletion: true });
      }),

    /** Runs the reminders as they become due, until the client is closed. */
    runReminders: () =>
      reminders.group("ledger").run(async ({ data, isDeletion }, { idempotencyKey }) => {
        if (isDeletion) return;
        await execute(idempotencyKey, async ({ load }) => {
          const { state, append } = await load(ACCOUNT, data.account);
          // A payment cannot cancel a reminder that is already due.
          if (state?.unpaid.some(({ invoice }) => invoice === data.invoice))
            append({ type: "Reminded", invoice: data.invoice });
        });
      }),

    /** Returns when no server has the customer's events, snapshots or reminders in any file. If it fails, repeat it. */
    async deleteCustomer(id: string, customer: string) {
      const keyPrefix = `${part(customer)}/`;
      // After this commit, no command finds the customer or one of the accounts, so none appends to them.
      const positions = await execute(id, async ({ load, transaction }) => {
        const owner = await load(CUSTOMER, keyPrefix);
        if (!owner.state) return;
        for (const key of owner.state.accounts) {
          const account = await load(ACCOUNT, key);
          if (account.state?.balance) throw new Refusal(`Account ${key} is not empty`);
          account.delete();
        }
        transaction.append(names, { key: claimOf(owner.state.name), isDeletion: true });
        owner.delete();
      });
      await deleteKeys(reminders, { keyPrefix, erase: true });
      await deleteKeys(snapshots, { keyPrefix, erase: true });
      await deleteKeys(events, { keyPrefix, erase: true });
      return positions;
    },
  };
}

export type Ledger = Awaited<ReturnType<typeof openLedger>>;
