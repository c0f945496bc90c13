import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Runs the guide's job from its latest checkpoint in a directory, as a Flink cluster would. */
@SuppressWarnings("try") // The inherited close() may throw InterruptedException.
public final class FlinkLauncher extends StreamExecutionEnvironment {
  private static final int PARALLELISM = 2;

  public static void main(String[] args) throws Exception {
    Path checkpoints = Files.createDirectories(Path.of(args[0]));
    var config = new Configuration();
    config.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
    try (var files = Files.walk(checkpoints)) {
      files
          .filter(file -> file.endsWith("_metadata"))
          .max(Comparator.comparingLong(file -> file.toFile().lastModified()))
          .ifPresent(file -> config.setString("execution.state-recovery.path", file.toString()));
    }
    var environment = createLocalEnvironment(PARALLELISM, config);
    initializeContextEnvironment(ignored -> environment);
    FlinkJob.main(args);
  }
}
