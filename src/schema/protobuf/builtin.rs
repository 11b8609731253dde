//! The files that a schema may import without a reference, because serializers register none for them.
//! `prost-reflect` brings those of `google/protobuf/`.

/// Returns the text of a file below `google/type/` or `confluent/`.
pub(super) fn text(path: &str) -> Option<String> {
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
