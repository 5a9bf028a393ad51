package auth

import (
	"context"
	"net/http"
)

type identityKey struct{}

// WithIdentity returns a context that carries a client's identity. HTTP handlers receive the identity this way.
func WithIdentity(ctx context.Context, id Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

// IdentityOf returns the identity in a context. Its Principal is empty if there is none.
func IdentityOf(ctx context.Context) Identity {
	id, _ := ctx.Value(identityKey{}).(Identity)
	return id
}

// IdentityOfRequest returns the identity of an HTTP request, which is anonymous if the request was not authenticated.
func IdentityOfRequest(r *http.Request) Identity {
	id := IdentityOf(r.Context())
	if id.Principal == "" && !id.Operator {
		id = Identity{Principal: Anonymous, Host: hostOf(r.RemoteAddr)}
	}
	return id
}
