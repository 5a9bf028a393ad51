package zeromq

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/zmtp"
)

// This file manages the keys of the mechanism CURVE.

// keyIndex finds the users of a public key. It is rebuilt at the first use after the runtime parameters have changed.
type keyIndex struct {
	mu     sync.Mutex // guards the fields below
	of     *meta.Parameters
	owners map[string][]string
}

func (x *keyIndex) ownersOf(img *meta.Image, key string) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of != img.Parameters {
		x.of, x.owners = img.Parameters, map[string][]string{}
		for _, k := range img.CurveKeys() {
			x.owners[k.Key] = append(x.owners[k.Key], k.User)
		}
	}
	return x.owners[key]
}

// ServerKey returns the public key of the cluster. The first call in a cluster creates it, because no client can use
// CURVE before somebody has asked.
func (s *Server) ServerKey(ctx context.Context) (api.ServerKey, error) {
	if _, exists := s.Node.Image().CurveSecret(); !exists {
		if err := s.Node.Admin.InitCurveSecret(ctx, zmtp.NewSecretKey()); err != nil {
			return api.ServerKey{}, err
		}
	}
	secret, exists := s.Node.Image().CurveSecret()
	if !exists {
		return api.ServerKey{}, errors.New("this broker has not received the cluster's key yet; try again")
	}
	return api.ServerKey{Key: zmtp.Key(secret).Public().Text()}, nil
}

// RotateServerKey gives the cluster a new key, and returns its public half when every broker has it. Established
// connections continue, because each has keys of its own.
func (s *Server) RotateServerKey(ctx context.Context) (api.ServerKey, error) {
	if err := s.Node.Image().NeedsCurveLevel(); err != nil {
		return api.ServerKey{}, err
	}
	secret := zmtp.NewSecretKey()
	err := s.Node.Admin.SetParameters(ctx, meta.CurveSecretParameter(secret))
	return api.ServerKey{Key: secret.Public().Text()}, err
}

// Keys lists the public keys of all users.
func (s *Server) Keys() []api.CurveKey {
	list := []api.CurveKey{}
	for _, k := range s.Node.Image().CurveKeys() {
		list = append(list, api.CurveKey(k))
	}
	return list
}

// AddKey gives a user a public key. It returns when every broker accepts the key.
func (s *Server) AddKey(ctx context.Context, k api.CurveKey) error {
	img := s.Node.Image()
	key, err := zmtp.ParseKey(k.Key)
	if err == nil {
		err = errors.Join(key.CheckPublic(), img.NeedsCurveLevel())
	}
	if err != nil {
		return err
	}
	if k.User == "" {
		return errors.New("the name of the user is missing")
	}

	// A member's keys are deleted with it, so that they never pass to a later team of the same name.
	k.User = img.StoredUser(k.User)
	if meta.QualifierOf(k.User) != meta.DefaultVHost && img.User(k.User) == nil {
		return fmt.Errorf("there is no user %q", k.User)
	}
	for _, owner := range s.keys.ownersOf(img, k.Key) {
		if owner != k.User {
			return fmt.Errorf("the key already belongs to user %q", owner)
		}
	}
	return s.Node.Admin.SetParameters(ctx, meta.CurveKey(k).Parameter(true))
}

// RemoveKey takes a public key from a user. Each broker then ends the connections that use it.
func (s *Server) RemoveKey(ctx context.Context, k api.CurveKey) error {
	if img := s.Node.Image(); !img.HasCurveKey(meta.CurveKey(k)) {
		k.User = img.StoredUser(k.User)
	}
	return s.Node.Admin.SetParameters(ctx, meta.CurveKey(k).Parameter(false))
}
