//! The files that a schema may import without a reference, because serializers register none for them.
//! `prost-reflect` brings most of `google/protobuf/`. This file adds the parts that came with the editions.

use super::describe::{Notes, describe};
use super::parse::parse;
use prost_reflect::DescriptorPool;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use std::sync::LazyLock;

pub(super) const DESCRIPTOR_FILE: &str = "google/protobuf/descriptor.proto";
/// The features of single languages.
pub(super) const FEATURE_FILES: [&str; 4] = [
    "google/protobuf/cpp_features.proto",
    "google/protobuf/java_features.proto",
    "google/protobuf/go_features.proto",
    "google/protobuf/c_sharp_features.proto",
];
/// The options of `descriptor.proto` that `protoc` leaves out of a descriptor.
pub(super) const SOURCE_ONLY: [&str; 2] =
    ["google.protobuf.FeatureSet.enforce_naming_style", "google.protobuf.FeatureSet.default_symbol_visibility"];

/// Returns the files of `prost-reflect`, with a `descriptor.proto` that knows edition 2024.
pub(super) fn standard() -> &'static DescriptorPool {
    static STANDARD: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let additions = parse(&descriptor_additions());
        let additions = additions.and_then(|file| describe("", &file, Vec::new(), &mut Notes::default()));
        let (additions, global) = (additions.expect("the additions are a valid file"), DescriptorPool::global());
        let files = global.file_descriptor_protos().map(|file| {
            let mut file = FileDescriptorProto { source_code_info: None, ..file.clone() };
            if file.name() == DESCRIPTOR_FILE {
                add_messages(&mut file.message_type, &additions.message_type);
                add_enums(&mut file.enum_type, &additions.enum_type);
            }
            file
        });
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files).expect("the additions fit descriptor.proto");
        pool
    });
    &STANDARD
}

fn descriptor_additions() -> String {
    let utf8 = "enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; VERIFY = 2; NONE = 3; }";
    let style = values("EnforceNamingStyle", "ENFORCE_NAMING_STYLE_UNKNOWN STYLE2024 STYLE_LEGACY STYLE2026");
    let visibility = "DEFAULT_SYMBOL_VISIBILITY_UNKNOWN EXPORT_ALL EXPORT_TOP_LEVEL LOCAL_ALL STRICT";
    let visibility = message("VisibilityFeature", "", &values("DefaultSymbolVisibility", visibility));
    let support = "Edition edition_introduced, Edition edition_deprecated, string deprecation_warning, \
                   Edition edition_removed, string removal_error";
    let support = message("FeatureSupport", support, "");
    let symbols = values("SymbolVisibility", "VISIBILITY_UNSET VISIBILITY_LOCAL VISIBILITY_EXPORT");
    let kinds = ["File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange"];
    let ranges = kinds.map(|kind| format!("message {kind}Options {{ extensions 990 to 998; }}")).concat();
    format!(
        "enum Edition {{ EDITION_LEGACY = 900; EDITION_2024 = 1001; EDITION_2026 = 1002; EDITION_UNSTABLE = 9999;
           EDITION_MAX = 0x7fffffff; }} {symbols} {ranges}
         message FileDescriptorProto {{ repeated string option_dependency = 15; }}
         message DescriptorProto {{ SymbolVisibility visibility = 11; }}
         message EnumDescriptorProto {{ SymbolVisibility visibility = 6; }}
         message FieldOptions {{ {support} FeatureSupport feature_support = 22; }}
         message EnumValueOptions {{ FieldOptions.FeatureSupport feature_support = 4; }}
         message FeatureSet {{ {utf8} {style} {visibility} EnforceNamingStyle enforce_naming_style = 7;
           VisibilityFeature.DefaultSymbolVisibility default_symbol_visibility = 8; extensions 1002 to 9994, 10000; }}"
    )
}

fn add_messages(messages: &mut Vec<DescriptorProto>, additions: &[DescriptorProto]) {
    for more in additions {
        let Some(own) = messages.iter_mut().find(|own| own.name == more.name) else {
            messages.push(more.clone());
            continue;
        };
        own.field.extend_from_slice(&more.field);
        own.extension_range.extend_from_slice(&more.extension_range);
        add_messages(&mut own.nested_type, &more.nested_type);
        add_enums(&mut own.enum_type, &more.enum_type);
    }
}

/// A value replaces the one of its name.
fn add_enums(enums: &mut Vec<EnumDescriptorProto>, additions: &[EnumDescriptorProto]) {
    for more in additions {
        let Some(own) = enums.iter_mut().find(|own| own.name == more.name) else {
            enums.push(more.clone());
            continue;
        };
        own.value.retain(|value| more.value.iter().all(|new| new.name != value.name));
        own.value.extend_from_slice(&more.value);
    }
}

/// Returns the text of a file below `google/type/` or `confluent/`, or of one with features.
pub(super) fn text(path: &str) -> Option<String> {
    if let Some(place) = FEATURE_FILES.iter().position(|own| *own == path) {
        return Some(features(place));
    }
    let (directory, name) = path.strip_suffix(".proto")?.rsplit_once('/')?;
    let (package, (import, body)) = match directory {
        "google/type" => ("google.type", google_type(name)?),
        "confluent" if name == "meta" => ("confluent", ("descriptor", meta())),
        "confluent/type" | "confluent/types" => ("confluent.type", ("", confluent_type(name)?)),
        _ => return None,
    };
    let import = if import.is_empty() { String::new() } else { format!("import \"google/protobuf/{import}.proto\";") };
    Some(format!("syntax = \"proto3\"; package {package}; {import} {body}"))
}

/// Returns the file at this place of [`FEATURE_FILES`].
fn features(place: usize) -> String {
    let wrapped = |name: &str, words| message(&format!("{name}Feature"), "", &values(name, words));
    let (extension, name, fields, types) = match place {
        0 => (
            "cpp = 1000",
            "CppFeatures",
            "bool legacy_closed_enum, StringType string_type, bool enum_name_uses_string_view",
            values("StringType", "STRING_TYPE_UNKNOWN VIEW CORD STRING"),
        ),
        1 => (
            "java = 1001",
            "JavaFeatures",
            "bool legacy_closed_enum, Utf8Validation utf8_validation, bool large_enum, \
             bool use_old_outer_classname_default, NestInFileClassFeature.NestInFileClass nest_in_file_class",
            values("Utf8Validation", "UTF8_VALIDATION_UNKNOWN DEFAULT VERIFY")
                + &wrapped("NestInFileClass", "NEST_IN_FILE_CLASS_UNKNOWN NO YES LEGACY"),
        ),
        2 => (
            "go = 1002",
            "GoFeatures",
            "bool legacy_unmarshal_json_enum, APILevel api_level, StripEnumPrefix strip_enum_prefix, \
             OptimizeModeFeature.OptimizeMode optimize_mode",
            values("APILevel", "API_LEVEL_UNSPECIFIED API_OPEN API_HYBRID API_OPAQUE")
                + &values(
                    "StripEnumPrefix",
                    &"@UNSPECIFIED @KEEP @GENERATE_BOTH @STRIP".replace('@', "STRIP_ENUM_PREFIX_"),
                )
                + &wrapped("OptimizeMode", "OPTIMIZE_MODE_UNSPECIFIED SPEED CODE_SIZE"),
        ),
        _ => ("csharp = 1004", "CSharpFeatures", "bool nullable_reference_types", String::new()),
    };
    let extend = format!("extend google.protobuf.FeatureSet {{ {name} {extension}; }}");
    format!("package pb; import '{DESCRIPTOR_FILE}'; {extend} {}", message(name, fields, &types))
}

/// Returns the file of `google/protobuf/` that a type needs, and the type.
fn google_type(name: &str) -> Option<(&'static str, String)> {
    const TIME: &str = "int32 hours, int32 minutes, int32 seconds, int32 nanos";
    const DATE: &str = "int32 year, int32 month, int32 day";
    let body = match name {
        "calendar_period" => {
            values("CalendarPeriod", "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR")
        }
        "color" => {
            let fields = "float red, float green, float blue, google.protobuf.FloatValue alpha";
            return Some(("wrappers", message("Color", fields, "")));
        }
        "date" => message("Date", DATE, ""),
        "datetime" => {
            let offset = "oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }";
            let zone = message("TimeZone", "string id, string version", "");
            return Some(("duration", message("DateTime", &format!("{DATE}, {TIME}"), offset) + &zone));
        }
        "dayofweek" => {
            values("DayOfWeek", "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY")
        }
        "decimal" => message("Decimal", "string value", ""),
        "expr" => message("Expr", "string expression, string title, string description, string location", ""),
        "fraction" => message("Fraction", "int64 numerator, int64 denominator", ""),
        "interval" => {
            let fields = "google.protobuf.Timestamp start_time, google.protobuf.Timestamp end_time";
            return Some(("timestamp", message("Interval", fields, "")));
        }
        "latlng" => message("LatLng", "double latitude, double longitude", ""),
        "localized_text" => message("LocalizedText", "string text, string language_code", ""),
        "money" => message("Money", "string currency_code, int64 units, int32 nanos", ""),
        "month" => values(
            "Month",
            "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER",
        ),
        "phone_number" => {
            let kind = "oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3;";
            message("PhoneNumber", "", &(message("ShortCode", "string region_code, string number", "") + kind))
        }
        "postal_address" => message(
            "PostalAddress",
            "int32 revision, string region_code, string language_code, string postal_code, string sorting_code, \
             string administrative_area, string locality, string sublocality, repeated string address_lines, \
             repeated string recipients, string organization",
            "",
        ),
        "quaternion" => message("Quaternion", "double x, double y, double z, double w", ""),
        "timeofday" => message("TimeOfDay", TIME, ""),
        _ => return None,
    };
    Some(("", body))
}

fn confluent_type(name: &str) -> Option<String> {
    match name {
        "decimal" => Some(message("Decimal", "bytes value, uint32 precision, int32 scale", "")),
        "variant" => Some(message("Variant", "bytes metadata, bytes value", "")),
        _ => None,
    }
}

fn meta() -> String {
    let places =
        [("File", "file"), ("Message", "message"), ("Field", "field"), ("Enum", "enum"), ("EnumValue", "enum_value")];
    let extends =
        places.map(|(kind, name)| format!("extend google.protobuf.{kind}Options {{ Meta {name}_meta = 1088; }}"));
    message("Meta", "string doc, map<string,string> params, repeated string tags", "") + &extends.concat()
}

/// Numbers the fields from 1 on.
fn message(name: &str, fields: &str, more: &str) -> String {
    let fields = fields.split_terminator(", ").zip(1..).map(|(field, number)| format!("{field} = {number};"));
    format!("message {name} {{ {} {more} }}", String::from_iter(fields))
}

fn values(name: &str, values: &str) -> String {
    let values = values.split(' ').zip(0..).map(|(value, number)| format!("{value} = {number};"));
    format!("enum {name} {{ {} }}", String::from_iter(values))
}
