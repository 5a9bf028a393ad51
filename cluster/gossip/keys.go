package gossip

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Encryption says how an operator's keys protect gossip. The zero value stands for plain text.
type Encryption struct {
	KeyFile string // one base64 key per line; the first encrypts, all decrypt
	Send    bool   // encrypt what this broker sends
	Require bool   // refuse what is not encrypted
}

const (
	// keysEvery is how often the key file is checked. File watchers miss changes of mounted secrets.
	keysEvery    = 10 * time.Second
	maxKeys      = 16 // decrypting a message may try every key
	maxKeysBytes = 16 << 10
)

// keyring holds the keys of an operator's file.
type keyring struct {
	Encryption
	keys atomic.Pointer[[][]byte]
	last []byte // the file's contents at the last check
}

func openKeyring(e Encryption) (*keyring, error) {
	k := &keyring{Encryption: e}
	keys, err := k.read()
	k.keys.Store(&keys)
	return k, err
}

func (k *keyring) current() Keys { return Keys{All: *k.keys.Load(), Send: k.Send, Require: k.Require} }

// errSame means that the file has not changed.
var errSame = errors.New("no change")

// read returns the keys in the file, or errSame if the file has not changed. An invalid file is therefore reported only
// once.
func (k *keyring) read() ([][]byte, error) {
	b, err := vfs.ReadFile(vfs.OS(), k.KeyFile, maxKeysBytes)
	if err != nil {
		b = []byte(err.Error())
	}
	if k.last != nil && bytes.Equal(b, k.last) {
		return nil, errSame
	}
	k.last = b
	if err != nil {
		return nil, fmt.Errorf("balsa.gossip.keys.location: %w", err)
	}
	keys, err := parseKeys(b)
	if err != nil {
		return nil, fmt.Errorf("balsa.gossip.keys.location: %s: %w", k.KeyFile, err)
	}
	return keys, nil
}

// parseKeys reads one key per line; # starts a comment. Errors give the line number, never its contents.
func parseKeys(b []byte) ([][]byte, error) {
	b, err := textfile.Document(b)
	if err != nil {
		return nil, errors.New("the file is not text")
	}
	var keys [][]byte
	n := 0
	for line := range strings.Lines(string(b)) {
		n++
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || memberlist.ValidateKey(key) != nil {
			return nil, fmt.Errorf("line %d is not a key: 16, 24 or 32 random bytes in base64, as `openssl rand -base64 32` writes them", n)
		}
		if !holds(keys, key) {
			keys = append(keys, key)
		}
	}
	switch {
	case len(keys) == 0:
		return nil, errors.New("there is no key in it; `openssl rand -base64 32` writes one")
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("there are %d keys in it; %d are enough to change them", len(keys), maxKeys)
	}
	return keys, nil
}

func holds(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
}

// followKeys reloads the key file until ctx ends. If the file is invalid, the current keys stay in use.
func (g *Membership) followKeys(ctx context.Context, k *keyring, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		keys, err := k.read()
		if errors.Is(err, errSame) {
			continue
		}
		if err != nil {
			g.log.Error("The gossip keys were not reloaded", "err", err)
			continue
		}
		k.keys.Store(&keys)
		g.log.Info("The keys of gossip have changed", "keys", len(keys))
	}
}

// CheckKeyFile reads a file of gossip keys, and reports whether a broker could start with it.
func CheckKeyFile(file string) error {
	_, err := openKeyring(Encryption{KeyFile: file})
	return err
}
