import static java.nio.charset.StandardCharsets.*;

import com.fasterxml.jackson.databind.*;
import java.io.*;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;
import org.apache.avro.util.RandomData;

/** Compares verdicts, stored schemas and data with those of driver.c. Arguments: DRIVER SEED PAIRS. */
public final class Comparison {
    private static final char COMPARE = 'c', DECODE = 'd', ENCODE = 'e', PRINT = 'p';
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Map<String, Integer> counts = new TreeMap<>();
    private static Process driver;

    public static void main(String[] arguments) throws Exception {
        driver = new ProcessBuilder(arguments[0]).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        Random random = new Random(Long.parseLong(arguments[1]));
        int pairs = Integer.parseInt(arguments[2]);
        for (int i = 0; i < pairs; i++) {
            long seed = random.nextLong();
            Schema reader = new Generator(random).generate(seed), writer;
            do
                writer = new Generator(random).generate(seed);
            while (writer.toString().equals(reader.toString()));
            try {
                checkVerdict(reader, writer);
                if (i % 4 == 0) {
                    checkStoredText(writer);
                    checkData(writer, new RandomData(writer, 1, seed).iterator().next());
                }
            } catch (Exception e) {
                throw new AssertionError("pair " + i + "\nreader " + reader + "\nwriter " + writer, e);
            }
        }
        System.out.println(counts);
        for (var rule : SchemaCompatibility.SchemaIncompatibilityType.values())
            require(counts.containsKey(rule.name()), "no pair breaks " + rule);
        require(Math.min(counts.get("compatible"), counts.get("incompatible")) > pairs / 4, "one verdict is rare");
        driver.getOutputStream().close();
        System.exit(driver.waitFor());
    }

    private static void checkVerdict(Schema reader, Schema writer) throws IOException {
        var expected = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities();
        String rules = new String(call(COMPARE, reader, writer.toString().getBytes(UTF_8)), UTF_8);
        require(rules.isEmpty() == expected.isEmpty(), "Flotilla reports [" + rules + "], and Java " + expected);
        for (String name : (rules + (rules.isEmpty() ? "compatible" : "incompatible")).split(" "))
            counts.merge(name, 1, Integer::sum);
    }

    private static void checkStoredText(Schema schema) throws IOException {
        String stored = new String(call(PRINT, schema, new byte[0]), UTF_8);
        require(JSON.readTree(stored).equals(JSON.readTree(schema.toString())), "the stored text is " + stored);
    }

    private static void checkData(Schema schema, Object datum) throws IOException {
        EncoderFactory encoders = EncoderFactory.get();
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        byte[] binary = write(schema, datum, encoders.binaryEncoder(out, null), out);
        byte[] blocks = write(schema, datum, encoders.blockingBinaryEncoder(out, null), out);
        byte[] json = call(DECODE, schema, binary);
        require(matches(schema, datum, JSON.readTree(json)), datum + " is decoded as " + new String(json, UTF_8));
        require(Arrays.equals(json, call(DECODE, schema, blocks)), "blocks with sizes change " + datum);
        Decoder encoded = DecoderFactory.get().binaryDecoder(call(ENCODE, schema, json), null);
        Object again = new GenericDatumReader<>(schema, schema, new GenericData().setFastReaderEnabled(false)).read(null, encoded);
        require(matches(schema, again, JSON.readTree(json)), datum + " returns as " + again);
        counts.merge("round trips", 1, Integer::sum);
        // A wrapper may also be a valid map. Java writes no JSON for a record that contains no values, and no base64.
        byte[] wrapped = write(schema, datum, encoders.jsonEncoder(schema, out), out);
        boolean hasBytes = schema.toString().matches(".*\"(bytes|fixed)\".*");
        if (wrapped.length > 0 && !hasBytes && !hasUnionWithMap(schema, new HashSet<>())) {
            require(Arrays.equals(binary, call(ENCODE, schema, wrapped)), "Avro's JSON encoding changes " + datum);
            counts.merge("wrapped round trips", 1, Integer::sum);
        }
    }

    private static boolean hasUnionWithMap(Schema schema, Set<String> seen) {
        return switch (schema.getType()) {
            case RECORD -> seen.add(schema.getFullName())
                    && schema.getFields().stream().anyMatch(f -> hasUnionWithMap(f.schema(), seen));
            case ARRAY -> hasUnionWithMap(schema.getElementType(), seen);
            case MAP -> hasUnionWithMap(schema.getValueType(), seen);
            case UNION -> schema.getTypes().stream().anyMatch(t -> t.getType() == Schema.Type.MAP)
                    || schema.getTypes().stream().anyMatch(t -> hasUnionWithMap(t, seen));
            default -> false;
        };
    }

    private static boolean matches(Schema schema, Object datum, JsonNode json) {
        if (schema.isUnion()) {
            Schema branch = schema.getTypes().get(GenericData.get().resolveUnion(schema, datum));
            return matches(branch, datum, json) || json.size() == 1 && matches(branch, datum, json.path(branch.getFullName()));
        }
        if (schema.getLogicalType() instanceof LogicalTypes.Decimal decimal && datum instanceof ByteBuffer bytes) {
            ByteBuffer unscaled = bytes.hasRemaining() ? bytes.duplicate() : ByteBuffer.allocate(1);
            return new Conversions.DecimalConversion().fromBytes(unscaled, schema, decimal).toPlainString().equals(json.textValue());
        }
        if (datum instanceof GenericRecord record) {
            List<Schema.Field> fields = record.getSchema().getFields();
            return json.isObject() && json.size() == fields.size()
                    && fields.stream().allMatch(f -> matches(f.schema(), record.get(f.pos()), json.path(f.name())));
        }
        if (datum instanceof Map<?, ?> map)
            return json.isObject() && json.size() == map.size()
                    && map.keySet().stream().allMatch(key -> matches(schema.getValueType(), map.get(key), json.path(key.toString())));
        if (datum instanceof List<?> list) {
            Iterator<JsonNode> elements = json.elements();
            return json.isArray() && json.size() == list.size() && list.stream().allMatch(e -> matches(schema.getElementType(), e, elements.next()));
        }
        if (datum instanceof GenericFixed fixed)
            return matches(schema, ByteBuffer.wrap(fixed.bytes()), json);
        if (datum instanceof ByteBuffer bytes)
            return matches(schema, ISO_8859_1.decode(Base64.getEncoder().encode(bytes.duplicate())), json);
        if (datum instanceof CharSequence || datum instanceof GenericEnumSymbol)
            return datum.toString().equals(json.textValue());
        if (datum instanceof Float real)
            return json.isNumber() && real == json.floatValue();
        return String.valueOf(datum).equals(json.toString());
    }

    private static byte[] write(Schema schema, Object datum, Encoder encoder, ByteArrayOutputStream out) throws IOException {
        out.reset();
        new GenericDatumWriter<>(schema).write(datum, encoder);
        encoder.flush();
        return out.toByteArray();
    }

    private static byte[] call(char operation, Schema schema, byte[] input) throws IOException {
        DataOutputStream request = new DataOutputStream(driver.getOutputStream());
        request.write(operation);
        for (byte[] part : List.of(schema.toString().getBytes(UTF_8), input)) {
            request.writeInt(part.length);
            request.write(part);
        }
        request.flush();
        DataInputStream response = new DataInputStream(driver.getInputStream());
        return response.readNBytes(response.readInt());
    }

    private static void require(boolean condition, String message) {
        if (!condition)
            throw new IllegalStateException(message);
    }
}
