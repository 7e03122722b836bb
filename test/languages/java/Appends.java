import java.util.Map;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.stream.IntStream;
import org.springframework.web.client.RestClient;

/** Appends from 50 threads with Spring's default client, without retries. Counts the statuses. */
public class Appends {
  static final RestClient CLIENT = RestClient.create(System.getenv("FASTPACA_URL"));
  static final Map<Integer, Integer> STATUSES = new ConcurrentSkipListMap<>();

  public static void main(String[] args) throws InterruptedException {
    var threads = IntStream.range(0, 50).mapToObj(n -> new Thread(() -> append(n))).toList();
    threads.forEach(Thread::start);
    for (var thread : threads) thread.join();
    System.out.println(STATUSES);
  }

  static void append(int thread) {
    for (int n = 0; n < 20; n++) {
      var body = Map.of("create", true, "message", Map.of("role", "user", "content", "No. " + n));
      int status = CLIENT.post().uri("/v1/contexts/thread-{n}/messages", thread).body(body)
          .exchange((request, response) -> response.getStatusCode().value());
      STATUSES.merge(status, 1, Integer::sum);
    }
  }
}
