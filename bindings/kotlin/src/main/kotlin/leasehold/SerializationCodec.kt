/**
 * Codecs for applications that have kotlinx-serialization.
 *
 * No other file may refer to that library, even in an inline function, because the JVM could not load its class without it.
 */
package leasehold

import kotlin.reflect.KType
import kotlinx.serialization.KSerializer
import kotlinx.serialization.json.Json
import kotlinx.serialization.serializer

/**
 * Returns a codec for JSON in UTF-8 with the settings of [format].
 *
 *     val codec = Codec.json<List<String>>(Json { ignoreUnknownKeys = true })
 */
public inline fun <reified T> Codec.Companion.json(format: Json): Codec<T> = json(format.serializersModule.serializer<T>(), format)

/** Returns a codec for JSON in UTF-8 that uses [serializer], and the settings of [format]. */
public fun <T> Codec.Companion.json(serializer: KSerializer<T>, format: Json = Json): Codec<T> = object : Codec<T> {
    override fun encode(value: T) = encodeValue(format.encodeToString(serializer, value))

    override fun decode(bytes: ByteArray) = format.decodeFromString(serializer, bytes.decodeToString())
}

@Suppress("UNCHECKED_CAST")
internal fun <T> serializationCodec(type: KType): Codec<T> = Codec.json(serializer(type) as KSerializer<T>)
