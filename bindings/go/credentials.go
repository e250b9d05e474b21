package leasehold

import (
	"context"
	"fmt"
	"time"

	"leasehold/internal/native"
)

// Credentials is a user and a password. Printing it shows neither.
type Credentials struct {
	// Username is the user, or "" for the one in the store's URL.
	Username string
	// Password is the password or an access token.
	Password string
}

// Format hides the fields from every verb of the package fmt.
func (Credentials) Format(f fmt.State, _ rune) { fmt.Fprint(f, "Credentials(***)") }

// MarshalText hides the fields from encoders, such as those of the package log/slog.
func (c Credentials) MarshalText() ([]byte, error) { return fmt.Append(nil, c), nil }

// CredentialsProvider returns the credentials for a new connection, such as the token of a cloud identity.
//
// It may be called concurrently. If it fails or takes more than 4 s, the store counts as unavailable. Only the
// type of its error is reported, because the text may contain a secret.
type CredentialsProvider func(context.Context) (Credentials, error)

// openWithCredentials opens a client that asks provider until it is closed or unreachable.
func openWithCredentials(connect spec, provider CredentialsProvider) (*native.Handle, error) {
	channel, err := openRoot(msgOpenCredentialsChannel{})
	if err != nil {
		return nil, err
	}
	client, err := open(channel, connect)
	if err != nil {
		return nil, err
	}
	go func() {
		for request, err := range watch(context.Background(), channel, msgCredentialsRequests{}) {
			if err == nil {
				go provide(channel, request.ID, provider)
			}
		}
	}()
	return client, nil
}

func provide(channel *native.Handle, id int64, provider CredentialsProvider) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	credentials, err := provider(ctx)
	if err == nil {
		_, err = local(channel, msgProvideCredentials{ID: id, Username: credentials.Username, Password: credentials.Password})
	}
	if err != nil {
		infallible(channel, msgFailCredentials{ID: id, ErrorType: fmt.Sprintf("%T", err)})
	}
}
