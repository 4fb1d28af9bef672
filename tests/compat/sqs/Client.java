import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.net.URI;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import software.amazon.awssdk.awscore.exception.AwsServiceException;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.SdkField;
import software.amazon.awssdk.core.SdkPojo;
import software.amazon.awssdk.core.protocol.MarshallingType;
import software.amazon.awssdk.core.traits.ListTrait;
import software.amazon.awssdk.core.traits.MapTrait;
import software.amazon.awssdk.protocols.jsoncore.JsonNode;
import software.amazon.awssdk.protocols.jsoncore.JsonWriter;
import software.amazon.awssdk.services.sns.SnsClient;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.utils.builder.Buildable;

/** Calls the AWS SDK for Java for drivers.py. */
public class Client {
    static Object build(SdkPojo builder, JsonNode members) {
        for (SdkField<?> field : builder.sdkFields())
            members.field(field.memberName()).ifPresent(value -> field.set(builder, read(field, value)));
        return ((Buildable) builder).build();
    }

    static Object read(SdkField<?> field, JsonNode value) {
        Object type = field.marshallingType();
        if (type == MarshallingType.SDK_POJO)
            return build(field.constructor().get(), value);
        if (type == MarshallingType.LIST)
            return value.asArray().stream().map(v -> read(field.getTrait(ListTrait.class).memberFieldInfo(), v)).toList();
        if (type == MarshallingType.MAP) {
            Map<String, Object> map = new HashMap<>();
            value.asObject().forEach((name, v) -> map.put(name, read(field.getTrait(MapTrait.class).valueFieldInfo(), v)));
            return map;
        }
        if (type == MarshallingType.SDK_BYTES)
            return SdkBytes.fromByteArray(Base64.getDecoder().decode(value.asString()));
        if (type == MarshallingType.BOOLEAN)
            return value.asBoolean();
        return type == MarshallingType.INTEGER ? Integer.valueOf(value.asNumber()) : value.asString();
    }

    static void write(JsonWriter out, Object value) {
        if (value instanceof SdkPojo pojo) {
            Map<String, Object> members = new HashMap<>();
            pojo.sdkFields().forEach(field -> members.put(field.memberName(), field.getValueOrDefault(pojo)));
            write(out, members);
        } else if (value instanceof Map<?, ?> map) {
            out.writeStartObject();
            map.forEach((name, member) -> write(out.writeFieldName(name.toString()), member));
            out.writeEndObject();
        } else if (value instanceof List<?> list) {
            out.writeStartArray();
            list.forEach(element -> write(out, element));
            out.writeEndArray();
        } else if (value instanceof SdkBytes bytes) {
            out.writeValue(bytes.asByteBuffer());
        } else if (value == null) {
            out.writeNull();
        } else {
            out.writeValue(value.toString());
        }
    }

    static Object call(Object client, String action, JsonNode input) throws ReflectiveOperationException {
        Class<?> api = client instanceof SnsClient ? SnsClient.class : SqsClient.class;
        Class<?> type = Class.forName(api.getPackageName() + ".model." + action + "Request");
        Object request = build((SdkPojo) type.getMethod("builder").invoke(null), input);
        String method = Character.toLowerCase(action.charAt(0)) + action.substring(1);
        try {
            return api.getMethod(method, type).invoke(client, request);
        } catch (InvocationTargetException e) {
            String code = e.getCause() instanceof AwsServiceException cause ? cause.awsErrorDetails().errorCode() : "";
            return Map.of("error", e.getCause() + " " + code);
        }
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> clients = new HashMap<>();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null;) {
            Map<String, JsonNode> request = JsonNode.parser().parse(line).asObject();
            String action = request.get("action").asString();
            URI endpoint = URI.create(request.get("endpoint").asString());
            boolean isSns = action.startsWith("sns:");
            Object client = clients.computeIfAbsent(isSns + " " + endpoint, key -> isSns
                    ? SnsClient.builder().endpointOverride(endpoint).build() : SqsClient.builder().endpointOverride(endpoint).build());
            JsonWriter out = JsonWriter.create();
            write(out, call(client, action.replace("sns:", ""), request.get("input")));
            System.out.write(out.getBytes());
            System.out.println();
        }
    }
}
