import java.io.IOException;
import org.openapitools.client.ApiClient;
import org.openapitools.client.model.Error;

/** The calls of Scenario that are specific to the default library. */
class Library {
  static ApiClient clientOf(String url) {
    return new ApiClient().setBasePath(url);
  }

  static Error errorOf(String body) throws IOException {
    return Error.fromJson(body);
  }
}
