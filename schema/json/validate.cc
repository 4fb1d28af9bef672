/* Validates values with valijson.
 *
 * Each keyword of a node becomes a valijson schema of its own, so that a failure names the keyword. valijson
 * reaches another node only through a Link, which returns to Run::check. That function counts steps and
 * depth, and evaluates the keywords for which valijson is inexact or unbounded (decision 107). */
#include "schema/json/internal.h"
#include <algorithm>
#include <cmath>
#include <list>
#include <map>
#include <stdexcept>
#include <string_view>
#include <valijson/internal/basic_adapter.hpp>
#include <valijson/validator.hpp>

namespace
{

using namespace valijson::constraints;
using valijson::Subschema;

/* One level of a payload can take several nodes, such as a reference to a union of references. */
constexpr unsigned NODE_DEPTH_MAX = 5 * SCHEMA_DEPTH_MAX;
constexpr size_t NO_INDEX = SIZE_MAX;
constexpr size_t TAGGED_BRANCHES_MIN = 4;
constexpr size_t TAG_VALUES_MAX = 8; /* For one branch. */

class Run;
class Json;
using Member = std::pair<std::string, Json>;

/* The types from here to Json adapt jansson's values to valijson. */

struct Items {
    struct const_iterator {
        Run *run;
        json_t *array;
        size_t index;

        Json operator*() const;
        valijson::adapters::DerefProxy<Json> operator->() const;
        bool operator==(const const_iterator &other) const
        {
            return index == other.index;
        }
        bool operator!=(const const_iterator &other) const
        {
            return index != other.index;
        }
        const_iterator &operator++()
        {
            index++;
            return *this;
        }
        const_iterator &operator--()
        {
            index--;
            return *this;
        }
        const_iterator operator++(int)
        {
            return {run, array, index++};
        }
        void advance(size_t count)
        {
            index += count;
        }
    };

    Run *run;
    json_t *array;

    size_t size() const
    {
        return json_array_size(array);
    }
    const_iterator begin() const
    {
        return {run, array, 0};
    }
    const_iterator end() const
    {
        return {run, array, size()};
    }
};

struct Members {
    struct const_iterator {
        Run *run;
        json_t *object;
        void *at;

        Member operator*() const;
        valijson::adapters::DerefProxy<Member> operator->() const;
        bool operator==(const const_iterator &other) const
        {
            return at == other.at;
        }
        bool operator!=(const const_iterator &other) const
        {
            return at != other.at;
        }
        const_iterator &operator++()
        {
            at = json_object_iter_next(object, at);
            return *this;
        }
    };

    Run *run;
    json_t *object;

    size_t size() const
    {
        return json_object_size(object);
    }
    const_iterator begin() const
    {
        return {run, object, json_object_iter(object)};
    }
    const_iterator end() const
    {
        return {run, object, nullptr};
    }
    const_iterator find(const std::string &name) const
    {
        return {run, object, json_object_iter_at(object, name.c_str())};
    }
};

struct Value {
    Run *run;
    json_t *json;

    static bool hasStrictTypes()
    {
        return true;
    }
    bool isNull() const
    {
        return json_is_null(json);
    }
    bool isBool() const
    {
        return json_is_boolean(json);
    }
    bool isInteger() const
    {
        return jschema_value_type(json) == TYPE_INTEGER;
    }
    bool isDouble() const
    {
        return json_is_real(json);
    }
    bool isNumber() const
    {
        return json_is_number(json);
    }
    bool isString() const
    {
        return json_is_string(json);
    }
    bool isArray() const
    {
        return json_is_array(json);
    }
    bool isObject() const
    {
        return json_is_object(json);
    }
    bool getBool(bool &out) const
    {
        out = json_is_true(json);
        return isBool();
    }
    bool getInteger(int64_t &out) const
    {
        out = json_integer_value(json);
        return json_is_integer(json);
    }
    bool getDouble(double &out) const
    {
        out = json_real_value(json);
        return isDouble();
    }
    bool getArraySize(size_t &out) const
    {
        out = json_array_size(json);
        return isArray();
    }
    bool getObjectSize(size_t &out) const
    {
        out = json_object_size(json);
        return isObject();
    }
    bool getString(std::string &out) const
    {
        if (!isString())
            return false;
        /* valijson only measures this string, and would stop counting at U+0000. */
        out.assign(json_string_value(json), json_string_length(json));
        std::replace(out.begin(), out.end(), '\0', ' ');
        return true;
    }
    opt::optional<Items> getArrayOptional() const
    {
        return isArray() ? Items{run, json} : opt::optional<Items>();
    }
    opt::optional<Members> getObjectOptional() const
    {
        return isObject() ? Members{run, json} : opt::optional<Members>();
    }
    /* Only valijson's schema parser freezes values. */
    valijson::adapters::FrozenValue *freeze() const
    {
        valijson::throwNotSupported();
    }
};

class Json : public valijson::adapters::BasicAdapter<Json, Items, Member, Members, Value>
{
  public:
    explicit Json(Value v, size_t i = NO_INDEX) : BasicAdapter(v), value(v), index(i) {}

    Value value;
    size_t index; /* Set if valijson took the value out of an array. */
};

Json Items::const_iterator::operator*() const
{
    return Json({run, json_array_get(array, index)}, index);
}

valijson::adapters::DerefProxy<Json> Items::const_iterator::operator->() const
{
    return valijson::adapters::DerefProxy<Json>(**this);
}

Member Members::const_iterator::operator*() const
{
    return {json_object_iter_key(at), Json({run, json_object_iter_value(at)})};
}

valijson::adapters::DerefProxy<Member> Members::const_iterator::operator->() const
{
    return valijson::adapters::DerefProxy<Member>(**this);
}

/* Finds the branches of a union that can match, so that a value is not tried against hundreds of them. A tag
 * is the value itself or one of its properties, which most branches restrict to different constants. */
struct TagIndex {
    using Branches = std::vector<const jschema_node *>;

    const char *property;                        /* Null if the value is its own tag. */
    std::map<std::string_view, Branches> tagged; /* By jschema_value_key. */
    Branches untagged;
};

struct Keyword {
    Subschema schema;
    unsigned types; /* The types that it constrains. */
    size_t steps = 2;
    std::string message;
    const char *property = nullptr;         /* Set for a required property. */
    const jschema_list *branches = nullptr; /* Set for a union. */
    std::unique_ptr<TagIndex> tags;         /* Set for a union that has a tag. */
};

} // namespace

struct jschema_validator {
    std::vector<std::list<Keyword>> keywords; /* By the index of the node. */
    std::list<Subschema> links;
};

namespace
{

/* Unwinds valijson's frames after the task has failed. */
struct Stop {
};

/* A mismatch in a trial, such as one branch of a union, does not make the payload invalid. */
enum class Mode { MANDATORY, TRIAL };

using OwnedJson = std::unique_ptr<json_t, void (*)(json_t *)>;

OwnedJson own(json_t *json)
{
    return {static_cast<json_t *>(jschema_allocated(json)), json_decref};
}

/* The validation of one payload. */
class Run
{
  public:
    Run(jschema_task *t, const jschema_validator &v) : task(t), compiled(v)
    {
        bytes_init(&key);
    }
    Run(const Run &) = delete;
    ~Run()
    {
        bytes_close(&key);
    }

    bool check(const jschema_node *node, json_t *value, Mode mode = Mode::MANDATORY,
               const char *name = nullptr, size_t index = NO_INDEX)
    {
        const Position outer = at;
        const jschema_path path = {outer.path, name, index};
        at = {name != nullptr || index != NO_INDEX ? &path : outer.path, outer.depth + 1,
              outer.trial || mode == Mode::TRIAL};
        if (at.depth > NODE_DEPTH_MAX)
            jschema_fail(task, ERR_TOO_LARGE, at.path, "validation nests more than %u schemas",
                         NODE_DEPTH_MAX);
        spend(2);
        bool valid = node == nullptr || (check_values(*node, value) && check_keywords(*node, value) &&
                                         check_by_type(*node, value));
        at = outer;
        return valid;
    }

  private:
    struct Position {
        const jschema_path *path;
        unsigned depth;
        bool trial;
    };

    jschema_task *task;
    const jschema_validator &compiled;
    valijson::Validator validator;
    Position at = {};
    bytes key;

    void spend(size_t steps)
    {
        if (!jschema_spend(task, at.path, steps))
            throw Stop();
    }

    template <typename... Arguments>
    bool mismatch(const char *property, const char *format, Arguments... arguments)
    {
        const jschema_path path = {at.path, property, 0};
        return !at.trial && jschema_fail(task, ERR_INVALID_ARGUMENT, property != nullptr ? &path : at.path,
                                         format, arguments...);
    }

    bool check_values(const jschema_node &node, json_t *value)
    {
        if (node.values != nullptr &&
            !json_object_get(node.values, jschema_value_key(task, at.path, value, &key)))
            return mismatch(nullptr, "%s", "the value is not one that \"enum\" or \"const\" allows");
        return node.types != 0 || mismatch(nullptr, "%s", "the schema allows no value here");
    }

    bool satisfies(const jschema_node &node, const Keyword &keyword, json_t *value)
    {
        const TagIndex *index = keyword.tags.get();
        json_t *tag =
            index != nullptr && index->property != nullptr ? json_object_get(value, index->property) : value;
        if (index == nullptr || tag == nullptr)
            return validator.validate(keyword.schema, Json({this, value}), nullptr);

        const TagIndex::Branches none;
        auto found = index->tagged.find(jschema_value_key(task, at.path, tag, &key));
        const TagIndex::Branches &selected = found != index->tagged.end() ? found->second : none;
        size_t matches = 0, decisive = keyword.branches == &node.one_of ? 2 : 1;
        for (const TagIndex::Branches *branches : {&selected, &index->untagged})
            for (size_t i = 0; i < branches->size() && matches < decisive; i++)
                matches += check((*branches)[i], value, Mode::TRIAL);
        if (matches == 0 && selected.size() == 1 && !at.trial)
            check(selected[0], value); /* Names the offending field. */
        return matches == 1;
    }

    bool check_keywords(const jschema_node &node, json_t *value)
    {
        unsigned type = jschema_value_type(value);
        for (const Keyword &keyword : compiled.keywords[node.index]) {
            spend(keyword.steps + (keyword.types == TYPE_STRING ? json_string_length(value) / 32 : 0));
            if (!(keyword.types & type) || satisfies(node, keyword, value))
                continue;
            if (keyword.branches != nullptr && !at.trial)
                check(jschema_only_branch(keyword.branches, type), value);
            return mismatch(keyword.property, "%s", keyword.message.c_str());
        }
        return true;
    }

    bool check_by_type(const jschema_node &node, json_t *value)
    {
        if (json_is_number(value) && node.multiple_of != nullptr &&
            !jschema_is_multiple(value, node.multiple_of))
            return mismatch(nullptr, "the number is not a multiple of %.15g",
                            json_number_value(node.multiple_of));
        if (json_is_string(value) && node.pattern != nullptr &&
            !jschema_pattern_matches(task, at.path, node.pattern, json_string_value(value),
                                     json_string_length(value)))
            return mismatch(nullptr, "the string does not match the pattern %s",
                            jschema_pattern_text(node.pattern));
        if (json_is_array(value) && node.unique_items)
            return check_unique(value);
        if (node.properties.count + node.pattern_properties.count == 0 && !node.additional_properties &&
            !node.property_names)
            return true;
        for (void *i = json_object_iter(value); i != nullptr; i = json_object_iter_next(value, i))
            if (!check_property(node, json_object_iter_key(i), json_object_iter_value(i)))
                return false;
        return true;
    }

    bool check_unique(json_t *array)
    {
        OwnedJson seen = own(json_object());
        for (size_t i = 0; i < json_array_size(array); i++) {
            spend(3);
            json_object_set_new_nocheck(
                seen.get(), jschema_value_key(task, at.path, json_array_get(array, i), &key), json_null());
            if (json_object_size(seen.get()) == i)
                return mismatch(nullptr, "item %zu repeats an earlier one, which \"uniqueItems\" forbids", i);
        }
        return true;
    }

    bool check_property(const jschema_node &node, const char *name, json_t *value)
    {
        size_t size = strlen(name);
        spend(1 + size / 32);
        if (node.property_names != nullptr &&
            !check(node.property_names, own(json_string_nocheck(name)).get(), Mode::TRIAL))
            return mismatch(name, "%s", "the name does not match \"propertyNames\"");
        const jschema_entry *declared = jschema_find(&node.properties, name);
        bool known = declared != nullptr;
        if (known && !check(declared->node, value, Mode::MANDATORY, name))
            return false;
        for (size_t i = 0; i < node.pattern_properties.count; i++) {
            const jschema_entry &entry = node.pattern_properties.entries[i];
            if (!jschema_pattern_matches(task, at.path, entry.pattern, name, size))
                continue;
            known = true;
            if (!check(entry.node, value, Mode::MANDATORY, name))
                return false;
        }
        return known || check(node.additional_properties, value, Mode::MANDATORY, name);
    }
};

class Link : public PolyConstraint
{
  public:
    Link(const jschema_node *n, Mode m) : node(n), mode(m) {}

    bool validate(const valijson::adapters::Adapter &target, const std::vector<std::string> &,
                  valijson::ValidationResults *) const override
    {
        const Json &json = static_cast<const Json &>(target);
        return json.value.run->check(node, json.value.json, mode, nullptr, json.index);
    }

  private:
    const jschema_node *node;
    Mode mode;

    Constraint *cloneInto(void *memory) const override
    {
        return new (memory) Link(*this);
    }
    size_t sizeOf() const override
    {
        return sizeof(Link);
    }
};

/* Returns the constants to which a branch restricts a tag, or null. */
json_t *tag_values(const jschema_node *branch, const char *property)
{
    const jschema_node *node = jschema_target(branch);
    if (node != nullptr && property != nullptr) {
        const jschema_entry *entry = jschema_find(&node->properties, property);
        node = entry != nullptr ? jschema_target(entry->node) : nullptr;
    }
    return node != nullptr && json_object_size(node->values) <= TAG_VALUES_MAX ? node->values : nullptr;
}

/* Returns null if the tag does not distinguish most branches. */
std::unique_ptr<TagIndex> index_by(jschema_task *task, const jschema_list &branches, const char *property)
{
    auto index = std::make_unique<TagIndex>();
    index->property = property;
    for (size_t i = 0; i < branches.count && jschema_spend_name(task, nullptr, property ? property : "");
         i++) {
        const jschema_node *branch = branches.entries[i].node;
        json_t *values = tag_values(branch, property);
        if (values == nullptr)
            index->untagged.push_back(branch);
        for (void *v = json_object_iter(values); v != nullptr; v = json_object_iter_next(values, v))
            if (jschema_spend_name(task, nullptr, json_object_iter_key(v)))
                index->tagged[json_object_iter_key(v)].push_back(branch);
    }
    size_t distinct = std::count_if(index->tagged.begin(), index->tagged.end(),
                                    [](const auto &tag) { return tag.second.size() == 1; });
    return distinct >= branches.count / 2 ? std::move(index) : nullptr;
}

std::unique_ptr<TagIndex> find_tag(jschema_task *task, const jschema_list &branches)
{
    /* A branch without the tag, such as null, usually comes first or last. */
    const jschema_node *sample = jschema_target(branches.entries[branches.count / 2].node);
    if (branches.count < TAGGED_BRANCHES_MIN || sample == nullptr)
        return nullptr;
    if (sample->values != nullptr)
        return index_by(task, branches, nullptr);
    std::unique_ptr<TagIndex> index;
    for (size_t i = 0; i < sample->properties.count && index == nullptr && task->status == 0; i++) {
        const char *name = sample->properties.entries[i].name;
        if (jschema_spend_name(task, nullptr, name) && tag_values(sample, name) != nullptr)
            index = index_by(task, branches, name);
    }
    return index;
}

/* Translates one node into valijson's constraints. */
struct Builder {
    jschema_task *task;
    jschema_validator &out;
    const jschema_node &node;

    const Subschema *link(const jschema_node *target, Mode mode = Mode::MANDATORY)
    {
        out.links.emplace_back().addConstraint(Link(target, mode));
        return &out.links.back();
    }

    /* Adds a keyword. It needs no message if it fails only through mandatory links, which report first. */
    Keyword &add(const Constraint &constraint, unsigned types, const std::string &message = "")
    {
        Keyword &keyword = out.keywords[node.index].emplace_back();
        keyword.schema.addConstraint(constraint);
        keyword.types = types;
        keyword.message = message;
        return keyword;
    }

    void add_type()
    {
        if (node.types == TYPE_ANY || node.types == 0)
            return;
        TypeConstraint constraint;
        std::string names;
        for (unsigned type = 1; type < TYPE_ANY; type <<= 1) {
            if (!(node.types & type) || (type == TYPE_INTEGER && (node.types & TYPE_FRACTION)))
                continue;
            std::string name = jschema_type_name(type);
            constraint.addNamedType(TypeConstraint::jsonTypeFromString(name));
            names += names.empty() ? name : " or " + name;
        }
        add(constraint, TYPE_ANY, "the value must have the type " + names);
    }

    template <typename Kind, typename Limit>
    void add_bound(jschema_bound bound, void (Kind::*set)(Limit), void (Kind::*set_exclusive)(bool) = nullptr)
    {
        if (std::isnan(node.bounds[bound]))
            return;
        Kind constraint;
        (constraint.*set)(static_cast<Limit>(node.bounds[bound]));
        if (set_exclusive != nullptr)
            (constraint.*set_exclusive)(true);
        char message[80];
        snprintf(message, sizeof message, "the value violates \"%s\": %.15g", jschema_bounds[bound].keyword,
                 node.bounds[bound]);
        add(constraint, jschema_bounds[bound].types, message);
    }

    void add_bounds()
    {
        add_bound(BOUND_MINIMUM, &MinimumConstraint::setMinimum);
        add_bound(BOUND_MAXIMUM, &MaximumConstraint::setMaximum);
        add_bound(BOUND_EXCLUSIVE_MINIMUM, &MinimumConstraint::setMinimum,
                  &MinimumConstraint::setExclusiveMinimum);
        add_bound(BOUND_EXCLUSIVE_MAXIMUM, &MaximumConstraint::setMaximum,
                  &MaximumConstraint::setExclusiveMaximum);
        add_bound(BOUND_MIN_LENGTH, &MinLengthConstraint::setMinLength);
        add_bound(BOUND_MAX_LENGTH, &MaxLengthConstraint::setMaxLength);
        add_bound(BOUND_MIN_ITEMS, &MinItemsConstraint::setMinItems);
        add_bound(BOUND_MAX_ITEMS, &MaxItemsConstraint::setMaxItems);
        add_bound(BOUND_MIN_PROPERTIES, &MinPropertiesConstraint::setMinProperties);
        add_bound(BOUND_MAX_PROPERTIES, &MaxPropertiesConstraint::setMaxProperties);
    }

    void add_array()
    {
        if (node.prefix_items.count > 0 || node.items != nullptr) {
            LinearItemsConstraint constraint;
            for (size_t i = 0; i < node.prefix_items.count; i++)
                constraint.addItemSubschema(link(node.prefix_items.entries[i].node));
            constraint.setAdditionalItemsSubschema(link(node.items));
            add(constraint, TYPE_ARRAY);
        }
        if (node.contains != nullptr) {
            ContainsConstraint constraint;
            constraint.setSubschema(link(node.contains, Mode::TRIAL));
            add(constraint, TYPE_ARRAY, "no item matches \"contains\"");
        }
    }

    void add_object()
    {
        for (size_t i = 0; i < node.required.count; i++) {
            const char *name = node.required.entries[i].name;
            RequiredConstraint constraint;
            constraint.addRequiredProperty(name);
            Keyword &keyword = add(constraint, TYPE_OBJECT, "the required property is missing");
            keyword.property = name;
            keyword.steps += strlen(name) / 32;
        }
        for (const jschema_list &list : {node.dependent_required, node.dependent_schemas}) {
            for (size_t i = 0; i < list.count; i++) {
                std::string name = list.entries[i].name;
                DependenciesConstraint constraint;
                constraint.addSchemaDependency(name, link(list.entries[i].node));
                add(constraint, TYPE_OBJECT).steps += name.size() / 32;
            }
        }
    }

    template <typename Kind> void add_list(const jschema_list &list, Mode mode, const char *message = "")
    {
        if (list.count == 0)
            return;
        Kind constraint;
        for (size_t i = 0; i < list.count; i++)
            constraint.addSubschema(link(list.entries[i].node, mode));
        Keyword &keyword = add(constraint, TYPE_ANY, message);
        if (mode == Mode::MANDATORY)
            return;
        keyword.branches = &list;
        keyword.tags = find_tag(task, list);
        if (keyword.tags != nullptr && keyword.tags->property != nullptr)
            keyword.steps += strlen(keyword.tags->property) / 32;
    }

    void add_combinators()
    {
        add_list<AllOfConstraint>(node.all_of, Mode::MANDATORY);
        add_list<AnyOfConstraint>(node.any_of, Mode::TRIAL, "the value matches no schema of \"anyOf\"");
        add_list<OneOfConstraint>(node.one_of, Mode::TRIAL,
                                  "the value must match exactly one schema of \"oneOf\"");
        if (node.negated != nullptr) {
            NotConstraint constraint;
            constraint.setSubschema(link(node.negated, Mode::TRIAL));
            add(constraint, TYPE_ANY, "the value matches the schema of \"not\"");
        }
        if (node.condition != nullptr) {
            ConditionalConstraint constraint;
            constraint.setIfSubschema(link(node.condition, Mode::TRIAL));
            constraint.setThenSubschema(link(node.then));
            constraint.setElseSubschema(link(node.otherwise));
            add(constraint, TYPE_ANY);
        }
    }
};

} // namespace

jschema_validator *jschema_validator_create(jschema_task *task, const jschema *schema)
{
    try {
        auto validator = std::make_unique<jschema_validator>();
        validator->keywords = std::vector<std::list<Keyword>>(schema->node_count);
        for (const jschema_node *node = schema->nodes; node != nullptr; node = node->next) {
            Builder builder = {task, *validator, *node};
            builder.add_type();
            builder.add_bounds();
            builder.add_array();
            builder.add_object();
            builder.add_combinators();
        }
        return validator.release();
    } catch (const std::exception &error) {
        jschema_fail(task, ERR_TOO_LARGE, nullptr, "cannot build the validator: %s", error.what());
        return nullptr;
    }
}

void jschema_validator_destroy(jschema_validator *validator)
{
    delete validator;
}

void jschema_validate(jschema_task *task, const jschema *schema, json_t *value)
{
    try {
        Run(task, *schema->validator).check(schema->root, value);
    } catch (const Stop &) {
        /* The task has the error. */
    } catch (const std::exception &error) {
        jschema_fail(task, ERR_TOO_LARGE, nullptr, "cannot validate the payload: %s", error.what());
    }
}
