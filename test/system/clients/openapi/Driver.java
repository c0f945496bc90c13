import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.annotations.SerializedName;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.JSON;
import org.openapitools.client.model.ConnectError;

/**
 * Makes the calls of standard input with the generated Java client. See ../openapi.test.ts. It uses
 * only the declared fields of the models, so a field that they lack is noticed.
 */
public final class Driver {
  public static void main(String[] args) throws Exception {
    var client = new ApiClient().setBasePath(args[0]).setReadTimeout(60_000);
    var results = new JsonArray();
    for (var one : JsonParser.parseReader(new InputStreamReader(System.in)).getAsJsonArray()) {
      var pair = one.getAsJsonArray();
      results.add(call(client, pair.get(0).getAsString().split("/"), pair.get(1)));
    }
    System.out.println(results);
    System.exit(0);
  }

  private static JsonObject call(ApiClient client, String[] path, JsonElement request)
      throws Exception {
    var type = Class.forName("org.openapitools.client.api." + path[0] + "Api");
    var api = type.getConstructor(ApiClient.class).newInstance(client);
    var method = methodOf(type, path[0] + path[1]);
    var argument = build(method.getGenericParameterTypes()[0], request);
    var result = new JsonObject();
    try {
      result.add("response", dump(method.invoke(api, argument)));
    } catch (InvocationTargetException thrown) {
      if (!(thrown.getCause() instanceof ApiException error) || error.getCode() == 0) throw thrown;
      result.add("error", dump(ConnectError.fromJson(error.getResponseBody())));
    }
    return result;
  }

  private static Method methodOf(Class<?> type, String name) {
    return Arrays.stream(type.getMethods())
        .filter(method -> method.getName().equalsIgnoreCase(name))
        .findAny()
        .orElseThrow(() -> new IllegalArgumentException(type + " has no method " + name));
  }

  private static boolean isModel(Class<?> type) {
    return type.getPackageName().equals(ConnectError.class.getPackageName()) && !type.isEnum();
  }

  private static Object build(Type type, JsonElement json) throws Exception {
    if (json.isJsonArray()) {
      var itemType = ((ParameterizedType) type).getActualTypeArguments()[0];
      var items = new ArrayList<>();
      for (var item : json.getAsJsonArray()) items.add(build(itemType, item));
      return items;
    }
    if (!(type instanceof Class<?> model && isModel(model))) {
      return JSON.getGson().fromJson(json, type);
    }
    var built = model.getConstructor().newInstance();
    for (var field : json.getAsJsonObject().entrySet()) {
      var setter = methodOf(model, "set" + field.getKey());
      setter.invoke(built, build(setter.getGenericParameterTypes()[0], field.getValue()));
    }
    return built;
  }

  private static JsonElement dump(Object value) throws Exception {
    if (value instanceof List<?> items) {
      var json = new JsonArray();
      for (var item : items) json.add(dump(item));
      return json;
    }
    if (value == null || !isModel(value.getClass())) return JSON.getGson().toJsonTree(value);
    var json = new JsonObject();
    for (var field : value.getClass().getDeclaredFields()) {
      var name = field.getAnnotation(SerializedName.class);
      if (name == null) continue;
      json.add(name.value(), dump(methodOf(value.getClass(), "get" + name.value()).invoke(value)));
    }
    return json;
  }
}
