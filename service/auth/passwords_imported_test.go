package auth

import (
	"crypto/md5"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"log/slog"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func (u *users) setPlainOnly(name string, c meta.Credential) error {
	img, _, err := meta.Apply(u.img.Load(), 1, meta.SetUsers{
		Secret: "secret", Changes: []meta.UserChange{{Name: name, Mechanism: meta.PlainOnly, Credential: &c}},
	})
	u.img.Store(img)
	return err
}

func TestImportedUserLogsInWithTheRabbitMQPassword(t *testing.T) {
	u := newUsers(t)
	if err := u.setPlainOnly("early", NoPassword()); !errors.Is(err, meta.ErrUnsupported) {
		t.Fatalf("below balsa.version %d: %v", meta.TrustLevel, err)
	}
	u.img.Load().Features.Levels[meta.FeatureBalsa] = meta.TrustLevel
	g := u.guard(slog.New(slog.DiscardHandler), nil)
	accepts := func(password string) bool {
		_, err := g.checkPassword(t.Context(), "shop", password)
		return err == nil
	}
	sum512, sum5 := sha512.Sum512([]byte("salttest12")), md5.Sum([]byte("salttest12"))
	encode := func(digest []byte) string {
		return base64.StdEncoding.EncodeToString(append([]byte("salt"), digest...))
	}
	for _, c := range []struct{ hash, algorithm string }{
		{"kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR", "rabbit_password_hashing_sha256"}, // RabbitMQ's documented example
		{encode(sum512[:]), "rabbit_password_hashing_sha512"},
		{encode(sum5[:]), ""},
	} {
		u.set("shop", meta.ScramSHA512, "former")
		credential, err := ImportedCredential(c.hash, c.algorithm)
		if err != nil {
			t.Fatal(err)
		}
		if err := u.setPlainOnly("shop", credential); err != nil {
			t.Fatal(err)
		}
		for _, password := range []string{"test12", "test12", "test13", "", "former", c.hash} {
			if got := accepts(password); got != (password == "test12") {
				t.Errorf("%s, password %q: accepted is %v, want %v", c.algorithm, password, got, !got)
			}
		}
	}
	u.set("shop", meta.ScramSHA256, "new")
	if accepts("test12") || !accepts("new") {
		t.Error("a new password must replace the imported one")
	}
	if err := u.setPlainOnly("shop", NoPassword()); err != nil {
		t.Fatal(err)
	}
	if accepts("") || HasPassword(u.img.Load().Users.ByName.Get("shop")) {
		t.Error("a user without a password can log in")
	}
}

func TestMalformedPasswordHashesAreRefused(t *testing.T) {
	const valid = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"
	for _, c := range [][2]string{{"not base64!", ""}, {"AAAA", ""}, {valid, "bcrypt"}, {valid, "rabbit_password_hashing_sha512"}} {
		if _, err := ImportedCredential(c[0], c[1]); err == nil {
			t.Errorf("%q is accepted", c)
		}
	}
}
