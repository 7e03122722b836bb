import java.io.IOException;
import org.openapitools.client.ApiClient;
import org.openapitools.client.model.Error;

/** The calls of Scenario that are specific to the library native. */
class Library {
  static ApiClient clientOf(String url) {
    var client = new ApiClient();
    client.updateBaseUri(url);
    return client;
  }

  static Error errorOf(String body) throws IOException {
    return new ApiClient().getObjectMapper().readValue(body, Error.class);
  }
}
