package operations

import (
	"context"
	"net/http"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// withClientID makes the requests of an HTTP client act in the virtual host that the Kafka client has entered.
func (a Client) withClientID(client api.Client) api.Client {
	if a.Kafka == nil {
		return client
	}
	if id, _ := a.Kafka.OptValue(kgo.ClientID).(string); meta.QualifierOf(id) != meta.DefaultVHost {
		client.Transport = clientIDTransport{client.Transport, meta.Qualify(meta.QualifierOf(id), "")}
	}
	return client
}

type clientIDTransport struct {
	next http.RoundTripper
	id   string
}

func (t clientIDTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(api.ClientIDHeader, t.id)
	return t.next.RoundTrip(r)
}

// Stored returns the name of the user who logs in with a name. It differs for the member of a team, if the client is
// outside that team. If there is no such user, it returns the login.
func (u Users) Stored(login string) string {
	if u[login] != nil {
		return login
	}
	for stored := range u {
		if meta.PlainName(stored) == login {
			return stored
		}
	}
	return login
}

// StoredUser is Users.Stored for one login. After an error it returns the login, and leaves the error to the request
// that needs the name.
func StoredUser(ctx context.Context, adm Client, login string) string {
	if _, err := DescribeUsers(ctx, adm, login); !NotFound(err) {
		return login
	}
	all, _ := DescribeUsers(ctx, adm)
	return all.Stored(login)
}

// ChangeOwnPassword replaces the password with which the client has logged in.
func ChangeOwnPassword(ctx context.Context, adm Client, password string) error {
	if password == "" {
		return Invalid("the password is empty")
	}

	var forms []api.SaltedPassword
	for _, mechanism := range ScramMechanisms() {
		u, err := saltPassword(new(kmsg.DescribeUserSCRAMCredentialsResponse), mechanism, password)
		if err != nil {
			return err
		}
		forms = append(forms, api.SaltedPassword{
			Mechanism: mechanism, Iterations: u.Iterations, Salt: u.Salt, Salted: u.SaltedPassword,
		})
	}
	return adm.API().ChangeOwnPassword(ctx, forms)
}
