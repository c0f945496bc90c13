import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.utils.Utils;

/**
 * Creates a topic that the active controller leads, unless it exists. Prints the ID of that server
 * and the names of two groups that it coordinates. Fails until the topic has three replicas in sync.
 */
public class PrepareKafka {
  public static void main(String[] args) throws Exception {
    var topic = args[1];
    try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", args[0]))) {
      while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(250);
      int leader = admin.describeMetadataQuorum().quorumInfo().get().leaderId();
      if (!admin.listTopics().names().get().contains(topic)) {
        var replicas = List.of(leader, leader % 3 + 1, (leader + 1) % 3 + 1);
        admin.createTopics(List.of(new NewTopic(topic, Map.of(0, replicas)))).all().get();
      }
      // The first request for a coordinator creates the topic of offsets.
      admin.listConsumerGroupOffsets("any").all().get();
      var partition = partitionsOf(admin, topic).get(0);
      if (partition.leader().id() != leader || partition.isr().size() < 3) {
        throw new IllegalStateException("The controller is " + leader + ", but the topic has " + partition);
      }
      var offsets = partitionsOf(admin, "__consumer_offsets");
      System.out.print(leader);
      for (int number = 0, found = 0; found < 2; number++) {
        var group = "group-" + number;
        if (offsets.get(Utils.abs(group.hashCode()) % offsets.size()).leader().id() != leader) continue;
        System.out.print(" " + group);
        found++;
      }
    }
  }

  static List<TopicPartitionInfo> partitionsOf(Admin admin, String topic) throws Exception {
    return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
  }
}
