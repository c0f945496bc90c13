import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { type Api, api, SMALL_REQUEST_BYTES } from "../api.ts";
import { API_VERSIONS } from "../gen/messages.ts";
import { codecsOfLibrary } from "../records/stored-batches.ts";

/** Version 5 asks the server to check the IDs of the cluster and the broker, which topic IDs make unnecessary here. */
const SPEC = { ...API_VERSIONS, last: 4 };

/** For a version of ApiVersions that the server does not know. It is encoded as version 0, which every client reads. */
export const UNSUPPORTED_VERSION_RESPONSE = {
  errorCode: KAFKA_CODES.UNSUPPORTED_VERSION,
  apiKeys: [{ apiKey: SPEC.key, minVersion: SPEC.first, maxVersion: SPEC.last }],
};

/** With this feature, clients raise their epoch with every transaction (KIP-890). Older ones refuse a minimum of 0. */
const FEATURES = {
  supportedFeatures: [{ name: "transaction.version", minVersion: 1, maxVersion: 2 }],
  finalizedFeaturesEpoch: 1,
  finalizedFeatures: [{ name: "transaction.version", minVersionLevel: 2, maxVersionLevel: 2 }],
};

/** Adds the API that lists all of them. */
export function withApiVersions(others: readonly Api[]): readonly Api[] {
  const versions = api(
    SPEC,
    async ({ clientSoftwareName }, call) => {
      call.session.codecs = codecsOfLibrary(clientSoftwareName);
      return { apiKeys, ...FEATURES };
    },
    { bytesMax: SMALL_REQUEST_BYTES },
  );
  const apis = [versions, ...others];
  const apiKeys: (typeof UNSUPPORTED_VERSION_RESPONSE)["apiKeys"] = apis
    .map(({ announcedFrom, spec }) => ({
      apiKey: spec.key,
      minVersion: announcedFrom ?? spec.first,
      maxVersion: spec.last,
    }))
    .sort((left, right) => left.apiKey - right.apiKey);
  return apis;
}
