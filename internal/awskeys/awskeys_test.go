package awskeys

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const testSecret = "the-secret-key"

// issuer stands for the credentials endpoint of a container. It answers every request, and opens no connection.
type issuer struct {
	issued int
	down   bool
}

func (i *issuer) RoundTrip(*http.Request) (*http.Response, error) {
	if i.down {
		return nil, errors.New("down")
	}
	i.issued++
	w := httptest.NewRecorder()
	fmt.Fprintf(w, `{"AccessKeyId": "role-%d", "SecretAccessKey": "s", "Token": "t", "Expiration": %q}`,
		i.issued, time.Now().Add(time.Hour).Format(time.RFC3339))
	return w.Result(), nil
}

func TestRoleKeyIsRenewedAndUsedUntilItExpires(t *testing.T) {
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")
	t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")
	synctest.Test(t, func(t *testing.T) {
		k, endpoint := FromRole(), &issuer{}
		k.role.Client.Transport = endpoint
		for i, step := range []struct {
			after time.Duration
			down  bool
			want  string
		}{
			{0, false, "role-1"},
			{time.Minute, false, "role-1"},
			{55 * time.Minute, false, "role-2"},
			{55 * time.Minute, true, "role-2"},
			{6 * time.Minute, true, ""},
			{0, false, "role-3"},
		} {
			time.Sleep(step.after)
			endpoint.down = step.down
			v, err := k.Cache.GetWithContext(nil)
			if v.AccessKeyID != step.want || (step.want == "") != errors.Is(err, ErrMissing) {
				t.Errorf("step %d: got %q, %v", i, v.AccessKeyID, err)
			}
		}
	})
}

func TestCredentialsFile(t *testing.T) {
	t.Setenv("AWS_PROFILE", "")
	path := filepath.Join(t.TempDir(), "credentials")
	synctest.Test(t, func(t *testing.T) {
		k := FromFile(path, "")
		for _, c := range []struct{ file, want string }{
			{"[other]\naws_secret_access_key=no\n[default]\naws_access_key_id = id\r\naws_secret_access_key = a=b\n", "a=b"},
			{"\uFEFFAWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=rotated\n#AWS_SECRET_ACCESS_KEY=old", "rotated"},
			{"[default] # backups\naws_access_key_id=id\naws_secret_access_key=c", "c"},
			{"[other]\naws_access_key_id=id\naws_secret_access_key=" + testSecret, ""},
			{testSecret, ""},
		} {
			testkit.Must(t, os.WriteFile(path, []byte(c.file), 0o600))
			time.Sleep(rereadInterval)
			v, err := k.Cache.GetWithContext(nil)
			if v.SecretAccessKey != c.want || (c.want == "") != errors.Is(err, ErrMissing) ||
				strings.Contains(fmt.Sprint(err), testSecret) {
				t.Errorf("%q: got %q, %v", c.file, v.SecretAccessKey, err)
			}
		}
	})
}
