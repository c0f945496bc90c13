package shop;

import java.nio.file.Files;
import java.nio.file.Path;
import org.springframework.stereotype.Component;

/** The bean that the guide's Spring application calls. One job fails while a file exists. */
@Component
public class Mailer {
  private final Path outage = Path.of(System.getProperty("outage.file"));
  private final String failingJob = System.getProperty("outage.job");

  void send(String customer, String order) {
    String job = customer + ":" + order;
    if (job.equals(failingJob) && Files.exists(outage)) {
      throw new IllegalStateException("The mail server is down");
    }
    System.out.println("sent " + job);
  }
}
