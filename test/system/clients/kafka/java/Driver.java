import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Function;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver for Kafka's Java client. ../driver.ts defines the protocol. */
public final class Driver {
  /** One operation. Each operation uses only some of the fields. */
  record Request(
      String operation,
      List<String> brokers,
      String clientId,
      Security security,
      String topic,
      int partitions,
      List<Message> records,
      String compression,
      String batching,
      long offset,
      int count,
      boolean committed,
      String rack,
      List<String> endings,
      String group,
      String protocol,
      boolean explicit,
      boolean share,
      int waitMs,
      long timestamp) {}

  record Security(String ca, String certificate, String key, String mechanism, String token) {}

  record Message(
      int partition, long offset, String key, String value, List<Header> headers, Long timestamp) {}

  record Header(String name, String value) {}

  record Event(String topic, String kind, String text, long time) {}

  /** One round of an application's producer or consumer. */
  interface Step {
    void run(int number) throws Exception;
  }

  private static final BlockingQueue<Event> EVENTS = new LinkedBlockingQueue<>();
  private static final Duration PAUSE = Duration.ofMillis(500);

  private Driver() {}

  public static void main(String[] args) throws IOException {
    Gson gson = new GsonBuilder().serializeNulls().create();
    var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      Map<String, ?> response;
      try {
        response = perform(gson.fromJson(line, Request.class));
      } catch (Exception error) {
        response = Map.of("error", describe(error));
      }
      System.out.println(gson.toJson(response));
    }
  }

  private static String describe(Throwable error) {
    return error + (error.getCause() == null ? "" : ", caused by " + describe(error.getCause()));
  }

  private static Map<String, ?> perform(Request request) throws Exception {
    Map<String, Object> config = new HashMap<>();
    config.put("bootstrap.servers", request.brokers());
    config.put("client.id", request.clientId());
    if (request.security() != null) {
      secure(config, request.security());
    }
    return switch (request.operation()) {
      case "create" -> create(config, request);
      case "produce" -> produce(config, request);
      case "assign" -> readPartition(config, request);
      case "group" -> readInGroup(config, request);
      case "time" -> findOffset(config, request);
      case "transaction" -> transact(config, request);
      case "share" -> readInShareGroup(config, request);
      case "start" -> startApplication(config, request);
      case "events" -> takeEvents();
      default -> throw new IllegalArgumentException("Unknown operation " + request.operation());
    };
  }

  private static void secure(Map<String, Object> config, Security security) throws IOException {
    config.put("security.protocol", security.mechanism() == null ? "SSL" : "SASL_SSL");
    config.put("ssl.truststore.type", "PEM");
    config.put("ssl.truststore.location", security.ca());
    if (security.certificate() != null) {
      config.put("ssl.keystore.type", "PEM");
      config.put("ssl.keystore.certificate.chain", Files.readString(Path.of(security.certificate())));
      config.put("ssl.keystore.key", Files.readString(Path.of(security.key())));
    }
    if (security.mechanism() == null) {
      return;
    }
    config.put("sasl.mechanism", security.mechanism());
    if (security.mechanism().equals("PLAIN")) {
      String options = " required username=\"token\" password=\"" + security.token() + "\";";
      config.put("sasl.jaas.config", PlainLoginModule.class.getName() + options);
    } else {
      // The client reads the JWT from a file, whose URL a system property must allow.
      Path file = Files.writeString(Path.of(security.ca()).resolveSibling("java.jwt"), security.token());
      String url = file.toUri().toString();
      System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
      config.put("sasl.oauthbearer.token.endpoint.url", url);
      config.put(
          "sasl.login.callback.handler.class",
          "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler");
      config.put("sasl.jaas.config", OAuthBearerLoginModule.class.getName() + " required;");
    }
  }

  private static Map<String, ?> create(Map<String, Object> config, Request request)
      throws Exception {
    try (Admin admin = Admin.create(config)) {
      var topic = new NewTopic(request.topic(), Optional.of(request.partitions()), Optional.empty());
      admin.createTopics(List.of(topic)).all().get();
      return Map.of();
    }
  }

  /** The producer is idempotent by default. */
  private static Map<String, ?> produce(Map<String, Object> config, Request request)
      throws Exception {
    if (request.compression() != null) {
      config.put("compression.type", request.compression());
    }
    if ("small".equals(request.batching())) {
      config.put("batch.size", 1024);
    } else if ("single".equals(request.batching())) {
      config.put("batch.size", 1_000_000);
      config.put("linger.ms", 60_000);
    }
    try (var producer = newProducer(config)) {
      List<Future<RecordMetadata>> results = new ArrayList<>();
      for (Message message : request.records()) {
        var record =
            new ProducerRecord<>(
                request.topic(), message.partition(), message.timestamp(), message.key(), message.value());
        for (Header header : message.headers()) {
          record.headers().add(header.name(), header.value() == null ? null : header.value().getBytes(UTF_8));
        }
        results.add(producer.send(record));
      }
      producer.flush();
      for (var result : results) {
        result.get();
      }
      return Map.of("offset", results.get(0).get().offset());
    }
  }

  private static Map<String, ?> transact(Map<String, Object> config, Request request)
      throws Exception {
    config.put("transactional.id", request.clientId());
    try (var producer = newProducer(config)) {
      producer.initTransactions();
      for (String ending : request.endings()) {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(request.topic(), ending)).get();
        if (ending.equals("fence")) {
          try (var successor = newProducer(config)) {
            successor.initTransactions();
          }
        }
        if (ending.equals("abort")) {
          producer.abortTransaction();
        } else {
          producer.commitTransaction();
        }
      }
      return Map.of();
    }
  }

  private static Map<String, ?> readPartition(Map<String, Object> config, Request request) {
    if (request.rack() != null) {
      config.put("client.rack", request.rack());
    }
    if (request.committed()) {
      config.put("isolation.level", "read_committed");
    }
    try (var consumer = newConsumer(config)) {
      var partition = new TopicPartition(request.topic(), 0);
      consumer.assign(List.of(partition));
      consumer.seek(partition, request.offset());
      return Map.of("records", poll(consumer::poll, request.count()));
    }
  }

  private static Map<String, ?> readInGroup(Map<String, Object> config, Request request) {
    config.put("group.id", request.group());
    config.put("auto.offset.reset", "earliest");
    if (request.protocol().equals("consumer")) {
      config.put("group.protocol", "consumer");
    }
    try (var consumer = newConsumer(config)) {
      consumer.subscribe(List.of(request.topic()));
      List<Message> messages = poll(consumer::poll, request.count());
      consumer.commitSync();
      return Map.of("records", messages);
    }
  }

  private static Map<String, ?> readInShareGroup(Map<String, Object> config, Request request) {
    config.put("group.id", request.group());
    if (request.waitMs() > 0) {
      config.put("fetch.max.wait.ms", request.waitMs());
    }
    if (request.explicit()) {
      config.put("share.acknowledgement.mode", "explicit");
    }
    try (var consumer =
        new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(request.topic()));
      List<Message> messages =
          poll(request.explicit() ? wait -> acknowledge(consumer, wait) : consumer::poll, request.count());
      commit(consumer);
      return Map.of("records", messages);
    }
  }

  private static ConsumerRecords<String, String> acknowledge(
      KafkaShareConsumer<String, String> consumer, Duration wait) {
    var records = consumer.poll(wait);
    int renewed = 0;
    for (var record : records) {
      String name = record.deliveryCount().orElseThrow() == 1 ? record.value() : "accept";
      consumer.acknowledge(record, AcknowledgeType.valueOf(name.toUpperCase(Locale.ROOT)));
      renewed += name.equals("renew") ? 1 : 0;
    }
    commit(consumer);
    // The consumer returns a renewed record again.
    while (renewed > 0) {
      var again = consumer.poll(wait);
      again.forEach(consumer::acknowledge);
      renewed -= again.count();
    }
    return records;
  }

  private static void commit(KafkaShareConsumer<String, String> consumer) {
    for (var error : consumer.commitSync().values()) {
      if (error.isPresent()) {
        throw error.get();
      }
    }
  }

  private static Map<String, ?> findOffset(Map<String, Object> config, Request request) {
    try (var consumer = newConsumer(config)) {
      var partition = new TopicPartition(request.topic(), 0);
      var found = consumer.offsetsForTimes(Map.of(partition, request.timestamp())).get(partition);
      return Map.of("offset", found == null ? -1 : found.offset());
    }
  }

  private static Map<String, ?> startApplication(Map<String, Object> config, Request request) {
    var producer = newProducer(config);
    repeat(request, "producer", number -> {
      var record = new ProducerRecord<>(request.topic(), number % request.partitions(), "key" + number % 20, "" + number);
      producer.send(record).get();
      note(request, "sent", record.value());
    });
    var poll = subscribe(config, request);
    // The pause after each poll stands for work, during which a share consumer holds its records.
    repeat(request, "consumer", number ->
        poll.apply(Duration.ofSeconds(1)).forEach(record -> note(request, "received", record.value())));
    return Map.of();
  }

  private static Function<Duration, ConsumerRecords<String, String>> subscribe(
      Map<String, Object> config, Request request) {
    config.put("group.id", request.group());
    if (request.share()) {
      var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
      consumer.subscribe(List.of(request.topic()));
      return consumer::poll;
    }
    config.put("auto.offset.reset", "earliest");
    var consumer = newConsumer(config);
    consumer.subscribe(List.of(request.topic()));
    return consumer::poll;
  }

  private static void repeat(Request request, String role, Step step) {
    var thread = new Thread(() -> {
      for (int number = 0; ; number++) {
        try {
          step.run(number);
        } catch (Exception error) {
          note(request, role + " error", describe(error));
        }
        LockSupport.parkNanos(PAUSE.toNanos());
      }
    });
    thread.setDaemon(true);
    thread.start();
  }

  private static void note(Request request, String kind, String text) {
    EVENTS.add(new Event(request.topic(), kind, text, System.currentTimeMillis()));
  }

  private static Map<String, ?> takeEvents() {
    List<Event> events = new ArrayList<>();
    EVENTS.drainTo(events);
    return Map.of("events", events);
  }

  private static KafkaProducer<String, String> newProducer(Map<String, Object> config) {
    return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
  }

  private static KafkaConsumer<String, String> newConsumer(Map<String, Object> config) {
    return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
  }

  private static List<Message> poll(
      Function<Duration, ConsumerRecords<String, String>> poll, int count) {
    List<Message> messages = new ArrayList<>();
    while (messages.size() < count) {
      for (var record : poll.apply(Duration.ofSeconds(1))) {
        List<Header> headers = new ArrayList<>();
        for (var header : record.headers()) {
          headers.add(new Header(header.key(), header.value() == null ? null : new String(header.value(), UTF_8)));
        }
        messages.add(
            new Message(
                record.partition(), record.offset(), record.key(), record.value(), headers, record.timestamp()));
      }
    }
    return messages;
  }
}
