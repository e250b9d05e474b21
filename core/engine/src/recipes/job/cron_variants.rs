//! Recognizes cron expressions of six fields that another scheduler would read differently.
//!
//! Such an expression is usually copied from Spring, Quartz or AWS EventBridge, and would silently run
//! on other days. The rules are those of Spring's `CronExpression`, of Quartz's class of that name, and
//! of EventBridge's schedule reference.

/// Returns why `expression` is ambiguous, and how to write it instead.
pub(super) fn ambiguity(expression: &str) -> Option<&'static str> {
    let fields: Vec<_> = expression.split_whitespace().collect();
    let [second, minute, hour, day, month, weekday] = fields[..] else { return None };
    let is_restricted = |field| !matches!(field, "*" | "?");
    // The number after `#` counts weeks.
    let has_number = |item: &str| item.split('#').take(1).any(|day| day.contains(char::is_numeric));

    let is_combined = |field: &str, marker| field.contains(marker) && field.contains([',', '-']);
    let is_near_month_end = matches!(day, "29W" | "30W" | "31W");
    let has_named_step = month.contains('/') && month.contains(char::is_alphabetic);

    if [second, minute, hour, month].contains(&"?") {
        Some("its sixth field is a year in EventBridge: remove that field")
    } else if is_restricted(day) && is_restricted(weekday) && !weekday.starts_with('+') {
        Some(
            "Spring requires both the day of the month and the weekday to match, and cron either: \
             write the weekday as +MON for both, or use five fields for either",
        )
    } else if weekday.contains('/') {
        Some("Spring and Quartz count a weekday's step from different days: list the days by name")
    } else if day == "?" && weekday.split(',').any(has_number) {
        Some("weekday 1 is Sunday in Quartz, but Monday in Spring: use names, such as MON-FRI")
    } else if is_combined(day, 'W')
        || is_combined(weekday, '#')
        || is_near_month_end
        || has_named_step
    {
        Some(
            "schedulers disagree about this use of W, # or a step: list the days and months, or use LW",
        )
    } else {
        None
    }
}
