package leasehold

// Codec converts the values of a [Cache], and the input and the results of a [Saga], to and from bytes.
// The default is JSON, which clients in other languages can read. It fails with [ErrInvalidInput] for a value
// that it would change, such as a struct with an unexported field that is set and not tagged `json:"-"`.
type Codec interface {
	Marshal(value any) ([]byte, error)
	Unmarshal(data []byte, pointer any) error
}

func codecOrDefault(codec Codec) Codec {
	if codec == nil {
		return jsonCodec{}
	}
	return codec
}

// marshal never returns nil bytes, which would stand for no value.
func marshal(codec Codec, value any) ([]byte, error) {
	data, err := codec.Marshal(value)
	return append([]byte{}, data...), err
}

// roundTrip returns the bytes to store, and the value as a reader will see it.
func roundTrip[T any](codec Codec, value T) (data []byte, decoded T, err error) {
	if data, err = marshal(codec, value); err == nil {
		err = codec.Unmarshal(data, &decoded)
	}
	return data, decoded, err
}

// undecodableError marks a stored value that this process cannot read.
type undecodableError struct{ error }

func (e undecodableError) Unwrap() error { return e.error }
