import { ProglogError } from "../../src/base/errors.ts";
import { checkKnownTopicName, checkTopicName } from "../../src/topics/definitions/names.ts";
import type { StoredSettingName, TopicSettings } from "../../src/topics/definitions/settings.ts";
import { TOPIC_SETTING_TABLE } from "../../src/topics/definitions/settings.ts";
import type {
  DeletedTopic,
  TopicFilter,
  TopicInfo,
  TopicPage,
  Topics,
} from "../../src/topics/topics.ts";
import { FakeTopic, notFound } from "./fake-topic.ts";

/** Topics in memory, for tests of the API: no disk, no journal, but the contract of topics.ts. */
export class FakeTopics implements Topics {
  readonly #topics = new Map<string, FakeTopic>();
  #lastId = 0;

  constructor() {
    this.#make("default", {});
  }

  topic(name: string, topicId?: number): FakeTopic {
    checkKnownTopicName(name);
    const found = this.#topics.get(name);
    if (found === undefined) throw notFound(name);
    if (topicId !== undefined && topicId !== found.info.id) {
      throw new ProglogError(
        "TOPIC_REPLACED",
        `Topic "${name}" is not the one with id ${topicId}`,
        {
          metadata: { topic: name, topicId: `${found.info.id}` },
        },
      );
    }
    return found;
  }

  async create(name: string, settings: TopicSettings): Promise<TopicInfo> {
    checkTopicName(name);
    const checked = TOPIC_SETTING_TABLE.check(settings);
    if (this.#topics.has(name)) {
      throw new ProglogError("TOPIC_EXISTS", `Topic "${name}" exists`, {
        metadata: { topic: name },
      });
    }
    return this.#make(name, checked).info;
  }

  async update(
    name: string,
    changes: TopicSettings,
    cleared: readonly StoredSettingName[],
  ): Promise<TopicInfo> {
    const topic = this.topic(name);
    topic.change(
      TOPIC_SETTING_TABLE.change(topic.info.settings, TOPIC_SETTING_TABLE.check(changes), cleared),
    );
    return topic.info;
  }

  async grow(): Promise<number> {
    throw new ProglogError("UNIMPLEMENTED", "Topics in memory have one partition");
  }

  /** There is no archive. */
  async beforeTrim(): Promise<void> {}

  async delete(name: string, topicId?: number): Promise<DeletedTopic> {
    const topic = this.topic(name, topicId);
    if (name === "default") {
      throw new ProglogError("TOPIC_RESERVED", "Cannot delete the topic default", {
        metadata: { topic: name },
      });
    }
    this.#topics.delete(name);
    topic.end();
    return { unarchivedPartitions: [] };
  }

  list(options: TopicFilter): TopicPage {
    const { prefix = "", after = "", limit, isShown = () => true } = options;
    const all = [...this.#topics.keys()].toSorted();
    const names = all.filter((name) => name.startsWith(prefix) && isShown(name));
    const rest = names.filter((name) => name > after);
    return {
      topics: rest.slice(0, limit).map((name) => this.topic(name).info),
      more: rest.length > limit,
    };
  }

  get backups(): never {
    throw new ProglogError("UNIMPLEMENTED", "Topics in memory have no backups");
  }

  #make(name: string, settings: TopicSettings): FakeTopic {
    this.#lastId += 1;
    const topic = new FakeTopic(name, this.#lastId, settings);
    this.#topics.set(name, topic);
    return topic;
  }
}
