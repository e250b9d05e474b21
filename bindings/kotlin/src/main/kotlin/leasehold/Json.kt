/**
 * The JSON of the native library's messages, as maps, lists and scalars.
 *
 * It uses nanojson, which needs no reflection. Spring changes an application's message converters if it finds Jackson, Gson,
 * JSON-B or kotlinx-serialization on the class path, so leasehold must not bring any of them.
 */
package leasehold

import com.grack.nanojson.JsonParser
import com.grack.nanojson.JsonWriter

/** Most responses are `null`, which is not worth the parser's buffer of 64 KiB. */
internal fun parseJson(text: String): Any? = if (text == "null") null else JsonParser.any().from(text)

internal fun writeJson(value: Any): String = JsonWriter.string(value)

/** Omits the fields that are null. Throws if a string has no UTF-8 encoding. */
internal fun jsonObjectOf(vararg fields: Pair<String, Any?>): Map<String, Any> = buildMap {
    for ((name, value) in fields) {
        requireUnicodeIn(name, value)
        if (value != null) put(name, value)
    }
}

/** Returns a field of this JSON object. */
internal fun Any?.field(name: String): Any? = (this as Map<*, *>)[name]

private fun requireUnicodeIn(field: String, value: Any?) {
    when (value) {
        is String -> requireUnicode(field, value)
        is List<*> -> value.forEach { requireUnicodeIn(field, it) }
    }
}
