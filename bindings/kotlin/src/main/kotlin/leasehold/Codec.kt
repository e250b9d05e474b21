package leasehold

import kotlinx.serialization.KSerializer
import kotlinx.serialization.json.Json
import kotlinx.serialization.serializer

/** Converts cached values, and the inputs and results of sagas. Use JSON to share them with other languages. */
public interface Codec<T> {
    /** Returns the bytes to store for [value]. */
    @Throws(Exception::class)
    public fun encode(value: T): ByteArray

    /** Returns the value of stored [bytes]. */
    @Throws(Exception::class)
    public fun decode(bytes: ByteArray): T

    public companion object {
        /** Returns a codec for JSON in UTF-8. [T] is a basic type, a collection, a `JsonElement`, or `@Serializable`. */
        public inline fun <reified T> json(format: Json = Json): Codec<T> = json(format.serializersModule.serializer<T>(), format)

        /** Returns a codec for JSON in UTF-8 that uses [serializer]. */
        public fun <T> json(serializer: KSerializer<T>, format: Json = Json): Codec<T> = object : Codec<T> {
            override fun encode(value: T) = encodeValue(format.encodeToString(serializer, value))

            override fun decode(bytes: ByteArray) = format.decodeFromString(serializer, bytes.decodeToString())
        }

        /** Returns a codec that stores a string as a JSON string, for Java. */
        @JvmStatic
        public fun jsonString(): Codec<String> = json()
    }
}
