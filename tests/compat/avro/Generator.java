import java.util.*;
import org.apache.avro.*;
import org.apache.avro.Schema.Type;

/** Generates a schema from a seed. Noise overrides a few choices, so one seed gives related versions. */
final class Generator {
    private static final Type[] LEAVES = {Type.NULL, Type.BOOLEAN, Type.INT, Type.LONG, Type.FLOAT, Type.DOUBLE,
                                          Type.BYTES, Type.STRING, Type.ENUM, Type.FIXED};
    private static final String[] NAMESPACES = {"a", "a", "b.c"};
    private final Random noise;
    private final List<Schema> complete = new ArrayList<>();
    private boolean hasOptionalCycle;

    Generator(Random noise) {
        this.noise = noise;
    }

    Schema generate(long seed) {
        return record(new Random(seed), "T", 2);
    }

    private int choose(Random plan, int count) {
        int planned = plan.nextInt(count);
        return noise.nextInt(50) == 0 ? noise.nextInt(count) : planned;
    }

    private Schema type(long seed, String place, int depth, Schema parent) {
        Random plan = new Random(seed);
        long inner = plan.nextLong();
        if (choose(plan, 3) > 0)
            return branch(inner, place, depth, parent);
        Map<String, Schema> branches = new LinkedHashMap<>();
        if (choose(plan, 6) == 0 && depth == 1 && !hasOptionalCycle) {
            hasOptionalCycle = true; // With a second one, random data might never end.
            branches.put(parent.getFullName(), parent);
        }
        for (int i = 0, last = choose(plan, 3); i <= last; i++, inner = plan.nextLong()) {
            Schema branch = branch(inner, place + "u" + i, depth, parent);
            branches.putIfAbsent(branch.getFullName(), branch);
        }
        return Schema.createUnion(new ArrayList<>(branches.values()));
    }

    private Schema branch(long seed, String place, int depth, Schema parent) {
        Random plan = new Random(seed);
        return switch (depth < 0 ? -1 : choose(plan, 10)) {
            case 0, 1 -> record(plan, place, depth);
            case 2 -> Schema.createArray(type(plan.nextLong(), place, depth - 1, parent));
            case 3 -> Schema.createMap(type(plan.nextLong(), place, depth - 1, parent));
            case 4 -> complete.isEmpty() ? Schema.createArray(parent) : complete.get(choose(plan, complete.size()));
            default -> leaf(plan, place);
        };
    }

    private Schema leaf(Random plan, String place) {
        Type type = LEAVES[choose(plan, LEAVES.length)];
        if (type == Type.FIXED)
            return finish(plan, place, Schema.createFixed(name(plan, place), null, null, choose(plan, 4)));
        if (type == Type.ENUM) {
            List<String> symbols = List.of("A", "B", "C", "D").subList(choose(plan, 2), 2 + choose(plan, 3));
            return finish(plan, place, Schema.createEnum(name(plan, place), null, null, symbols, choose(plan, 3) == 0 ? "B" : null));
        }
        Schema schema = Schema.create(type);
        if (type == Type.BYTES && choose(plan, 2) == 0)
            LogicalTypes.decimal(100 + choose(plan, 2), choose(plan, 3)).addToSchema(schema);
        if (type == Type.LONG && choose(plan, 2) == 0)
            (choose(plan, 2) == 0 ? LogicalTypes.timestampMillis() : LogicalTypes.timeMicros()).addToSchema(schema);
        return schema;
    }

    private String name(Random plan, String place) {
        return NAMESPACES[choose(plan, NAMESPACES.length)] + "." + place + "_" + choose(plan, 2);
    }

    private Schema finish(Random plan, String place, Schema named) {
        for (int i = choose(plan, 3); i > 0; i--)
            named.addAlias(name(plan, place));
        complete.add(named);
        return named;
    }

    private Schema record(Random plan, String place, int depth) {
        Schema record = Schema.createRecord(name(plan, place), "A \"record\".", null, false);
        List<Schema.Field> fields = new ArrayList<>();
        for (int i = 0; i < 4; i++) {
            Random own = new Random(plan.nextLong());
            if (choose(own, 3) == 0)
                continue;
            Schema type = type(own.nextLong(), place + "f" + i, depth - 1, record);
            int spelling = choose(own, 2);
            Schema.Field field = new Schema.Field("f" + i + spelling, type, null, choose(own, 2) == 0 ? defaultOf(type) : null);
            if (choose(own, 2) == 0)
                field.addAlias("f" + i + (1 - spelling));
            fields.add(field);
        }
        Collections.rotate(fields, choose(plan, 3));
        record.setFields(fields);
        return finish(plan, place, record);
    }

    private static Object defaultOf(Schema type) {
        return switch (type.getType()) {
            case NULL -> JsonProperties.NULL_VALUE;
            case BOOLEAN -> true;
            case INT, LONG -> 7;
            case FLOAT, DOUBLE -> 0.5;
            case BYTES, STRING, ENUM -> "B";
            case FIXED -> "\u00ff".repeat(type.getFixedSize());
            case ARRAY -> List.of();
            case MAP -> Map.of();
            case UNION -> defaultOf(type.getTypes().get(0));
            case RECORD -> null;
        };
    }
}
