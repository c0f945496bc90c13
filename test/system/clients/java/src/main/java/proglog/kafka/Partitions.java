package proglog.kafka;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import org.apache.kafka.clients.producer.internals.BuiltInPartitioner;

/** Prints the partition that Kafka's producer selects for each line "COUNT KEY" of a file. Keys are hexadecimal. */
public final class Partitions {
  private Partitions() {}

  public static void main(String[] args) throws Exception {
    StringBuilder output = new StringBuilder();
    for (String line : Files.readAllLines(Path.of(args[0]))) {
      String[] fields = line.split(" ");
      byte[] key = HexFormat.of().parseHex(fields[1]);
      output.append(BuiltInPartitioner.partitionForKey(key, Integer.parseInt(fields[0]))).append('\n');
    }
    System.out.print(output);
  }
}
