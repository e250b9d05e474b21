package leasehold

import kotlin.reflect.KType
import kotlin.reflect.typeOf

/**
 * Converts cached values, and the inputs and results of sagas. Use JSON to share them with other languages. A codec
 * never receives null or `Unit`, which are stored as the absence of a value.
 *
 *     Codec<User> users = new Codec<>() {
 *         public byte[] encode(User user) throws Exception { return mapper.writeValueAsBytes(user); }
 *         public User decode(byte[] bytes) throws Exception { return mapper.readValue(bytes, User.class); }
 *     };
 */
public interface Codec<T> {
    /** Returns the bytes to store for [value]. */
    @Throws(Exception::class)
    public fun encode(value: T): ByteArray

    /** Returns the value of stored [bytes]. */
    @Throws(Exception::class)
    public fun decode(bytes: ByteArray): T

    public companion object {
        /**
         * Returns a codec for JSON in UTF-8. Add `kotlinx-serialization-json` to your dependencies.
         *
         * @param T a basic type, a collection, a `JsonElement`, or a `@Serializable` class.
         * @throws UnsupportedException if kotlinx-serialization is not on the class path.
         */
        public inline fun <reified T> json(): Codec<T> = jsonCodec(typeOf<T>())

        /** Returns a codec that stores a string as a JSON string. It needs no JSON library. */
        @JvmStatic
        public fun jsonString(): Codec<String> = JsonStringCodec
    }
}

@PublishedApi
internal fun <T> jsonCodec(type: KType): Codec<T> = try {
    @Suppress("UNCHECKED_CAST")
    if (type.classifier == Unit::class) UnitCodec as Codec<T> else serializationCodec(type)
} catch (error: NoClassDefFoundError) {
    throw UnsupportedException(
        "cannot store values as JSON: add org.jetbrains.kotlinx:kotlinx-serialization-json to your dependencies, or pass a Codec",
        ErrorDetails(error),
    )
}

/** Returns the bytes to store for [value], after it has checked that they can be decoded. */
internal fun <T> Codec<T>.encodeChecked(value: T?): ByteArray? =
    if (value == null || value === Unit) null else encode(value).also { decode(it) }

internal object UnitCodec : Codec<Unit> {
    override fun encode(value: Unit) = "null".encodeToByteArray()

    override fun decode(bytes: ByteArray) = Unit
}

private object JsonStringCodec : Codec<String> {
    override fun encode(value: String) = writeJson(requireUnicode("value", value)).encodeToByteArray()

    override fun decode(bytes: ByteArray) = parseJson(bytes.decodeToString()) as? String
        ?: throw invalidInput("the stored value is not a JSON string: pass the Codec of its type")
}
