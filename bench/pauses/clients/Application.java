import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The application that uses Kafka's Java client. ../applications.ts describes its output. */
public class Application {
  public static void main(String[] args) throws Exception {
    new Thread(() -> produce(settingsOf(args[0]), args[1])).start();
    new Thread(() -> consume(settingsOf(args[0]), args[1], args[2])).start();
    System.in.readAllBytes();
    System.exit(0);
  }

  static Map<String, Object> settingsOf(String servers) {
    var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", servers));
    var token = System.getenv().getOrDefault("BENCH_TOKEN", "");
    if (token.isEmpty()) return settings;
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required"
            + " username=\"token\" password=\"%s\";".formatted(token));
    return settings;
  }

  static void produce(Map<String, Object> settings, String topic) {
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    for (int number = 0; ; number++) {
      var value = "java-" + number;
      System.out.println("sent " + value);
      producer.send(
          new ProducerRecord<>(topic, value),
          (stored, error) -> {
            if (error == null) {
              System.out.println("producer " + value + " " + stored.offset());
            } else {
              System.out.println("failed " + value);
              System.err.println(error);
            }
          });
      LockSupport.parkNanos(Duration.ofMillis(100).toNanos());
    }
  }

  static void consume(Map<String, Object> settings, String topic, String group) {
    settings.put("group.id", group);
    settings.put("auto.offset.reset", "earliest");
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(topic));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        System.out.println("consumer " + record.value() + " " + record.offset());
      }
    }
  }
}
