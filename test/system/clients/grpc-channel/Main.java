import com.google.gson.Gson;
import com.google.protobuf.ByteString;
import com.google.protobuf.Duration;
import io.grpc.Channel;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import proglog.v1.ConsumeRequest;
import proglog.v1.GroupServiceGrpc;
import proglog.v1.LogServiceGrpc;
import proglog.v1.OpenProducerRequest;
import proglog.v1.OpenProducerResponse;
import proglog.v1.Outcome;
import proglog.v1.ProduceRequest;
import proglog.v1.ProduceStreamRequest;
import proglog.v1.Producer;
import proglog.v1.ReadConsistency;
import proglog.v1.ReceiveRequest;
import proglog.v1.Record;
import proglog.v1.Settlement;

/** A producer, a reader and a worker on the manual's channel. See ../grpc-channel.test.ts. */
public final class Main {
  private static final String TOPIC = "default";
  private static final int STREAMED = 128;
  private static final int BEFORE_FREEZE = 158;
  private static final int TOTAL = 188;
  private static final int DEADLINE_S = 90;

  private final Channel channel;
  private final OpenProducerResponse opened;

  private Main(Channel channel) {
    this.channel = channel;
    opened =
        log().openProducer(
            OpenProducerRequest.newBuilder().setTopic(TOPIC).setProducerId("p").build());
  }

  public static void main(String[] args) {
    try {
      // THE CHANNEL
      new Main(channel).run();
      System.exit(0);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private void run() throws Exception {
    stream();
    appendAndRead(STREAMED, BEFORE_FREEZE);
    System.out.println("freeze?");
    System.in.read();
    List<Callable<Void>> tasks =
        List.of(() -> appendAndRead(BEFORE_FREEZE, TOTAL), this::readAll, this::work);
    var running = new ExecutorCompletionService<Void>(Executors.newCachedThreadPool());
    tasks.forEach(running::submit);
    for (int ended = 0; ended < tasks.size(); ended++) running.take().get();
  }

  private LogServiceGrpc.LogServiceBlockingStub log() {
    return LogServiceGrpc.newBlockingStub(channel).withDeadlineAfter(DEADLINE_S, TimeUnit.SECONDS);
  }

  private ProduceRequest batch(int number) {
    return ProduceRequest.newBuilder()
        .setTopic(TOPIC)
        .addRecords(
            Record.newBuilder()
                .setKey(ByteString.copyFromUtf8("k"))
                .setValue(ByteString.copyFromUtf8("" + number)))
        .setProducer(
            Producer.newBuilder().setId("p").setEpoch(opened.getEpoch()).setSequence(number))
        .build();
  }

  private void stream() throws Exception {
    var call =
        LogServiceGrpc.newBlockingV2Stub(channel)
            .withDeadlineAfter(DEADLINE_S, TimeUnit.SECONDS)
            .produceStream();
    int sent = 0;
    for (int acknowledged = 0; acknowledged < STREAMED; ) {
      while (sent < Math.min(STREAMED, acknowledged + opened.getMaxInFlight())) {
        call.write(ProduceStreamRequest.newBuilder().addBatches(batch(sent++)).build());
      }
      acknowledged += call.read().getAcknowledgementsCount();
    }
    call.halfClose();
  }

  private long append(int number) throws InterruptedException {
    while (true) {
      try {
        return log().produce(batch(number)).getFirstOffset();
      } catch (StatusRuntimeException error) {
        if (error.getStatus().getCode() != Status.Code.UNAVAILABLE) throw error;
        Thread.sleep(500);
      }
    }
  }

  private void read(long offset) {
    var request =
        ConsumeRequest.newBuilder()
            .setTopic(TOPIC)
            .setOffset(offset)
            .setConsistency(ReadConsistency.READ_CONSISTENCY_LINEARIZABLE);
    var value = log().consume(request.build()).getRecords(0).getRecord().getValue().toStringUtf8();
    if (!value.equals("" + offset)) throw new IllegalStateException(value + " is at " + offset);
  }

  private Void appendAndRead(int first, int end) throws InterruptedException {
    for (int number = first; number < end; number++) read(append(number));
    return null;
  }

  private Void readAll() {
    for (int offset = 0; offset < STREAMED; offset++) read(offset);
    return null;
  }

  private Void work() {
    var request =
        ReceiveRequest.newBuilder()
            .setTopic(TOPIC)
            .setGroup("workers")
            .setMember("m")
            .setMaxRecords(5)
            .setWait(Duration.newBuilder().setSeconds(1));
    for (int count = 0; count < TOTAL; ) {
      request.setSequence(request.getSequence() + 1);
      var response =
          GroupServiceGrpc.newBlockingStub(channel)
              .withDeadlineAfter(DEADLINE_S, TimeUnit.SECONDS)
              .receive(request.build());
      var done =
          Settlement.newBuilder()
              .setDeliveryId(response.getDeliveryId())
              .setOutcome(Outcome.OUTCOME_DONE);
      for (var one : response.getRecordsList()) {
        System.out.println(one.getRecord().getRecord().getValue().toStringUtf8());
        done.addOffsets(one.getRecord().getOffset());
      }
      count += done.getOffsetsCount();
      request.clearSettlements();
      if (done.getOffsetsCount() > 0) request.addSettlements(done);
    }
    return null;
  }
}
