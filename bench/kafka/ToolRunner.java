import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command-line tools one after the other in one JVM. Each line of the input is a class
 * and its arguments, separated by tabs. The tool's output is followed by a line with a NUL
 * character and the exit code.
 */
public class ToolRunner {
  /** The first code with which the current tool tried to exit. */
  private static volatile Integer exitCode;

  private static class Exited extends Error {}

  public static void main(String[] args) throws Exception {
    System.setErr(System.out);
    Exit.setExitProcedure(
        (code, message) -> {
          if (exitCode == null) exitCode = code;
          throw new Exited();
        });
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      System.out.println("\n\0" + run(line.split("\t")));
    }
    Runtime.getRuntime().halt(0);
  }

  private static int run(String[] words) throws ReflectiveOperationException {
    exitCode = null;
    Object args = Arrays.copyOfRange(words, 1, words.length);
    try {
      Class.forName(words[0]).getMethod("main", String[].class).invoke(null, args);
    } catch (InvocationTargetException thrown) {
      if (exitCode == null) {
        thrown.getCause().printStackTrace();
        return 1;
      }
    }
    return exitCode == null ? 0 : exitCode;
  }
}
