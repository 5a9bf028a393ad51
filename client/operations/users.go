package operations

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// ScramMechanisms returns the mechanisms for which a password can be set. By default, a new user gets all of them.
func ScramMechanisms() []int8 { return []int8{meta.ScramSHA256, meta.ScramSHA512} }

// CheckUserName returns an error of the kind ErrInvalid if no user can have the name.
func CheckUserName(name string) error {
	if err := meta.CheckUserName(name); err != nil {
		return Invalid("%v", err)
	}
	return nil
}

// NoUser returns the error for a user that does not exist.
func NoUser(name string) error {
	return Missing("there is no user %s; balsa user list shows those that exist", humanize.Name(name))
}

// Users maps the names of users to the mechanisms of their credentials.
type Users map[string][]int8

// DescribeUsers returns the named users, or all users. A named user that does not exist is an error.
func DescribeUsers(ctx context.Context, adm Client, names ...string) (Users, error) {
	described, err := adm.DescribeUserSCRAMs(ctx, names...)
	if err != nil {
		return nil, BrokerError("users", err, "")
	}
	users := Users{}
	for _, u := range described.Sorted() {
		if errors.Is(u.Err, kerr.ResourceNotFound) {
			return nil, NoUser(u.User)
		}
		if u.Err != nil {
			return nil, BrokerError(u.User, u.Err, u.ErrMessage)
		}
		for _, info := range u.CredInfos {
			users[u.User] = append(users[u.User], int8(info.Mechanism))
		}
	}
	return users, nil
}

// UserExists reports whether a user has a password.
func UserExists(ctx context.Context, adm Client, name string) (bool, error) {
	_, err := DescribeUsers(ctx, adm, name)
	if NotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// PasswordMechanisms returns the mechanisms for a user's new password. A user imported from RabbitMQ gets both SCRAM
// mechanisms. Other users keep the mechanisms that they have.
func (u Users) PasswordMechanisms(name string) []int8 {
	return slices.DeleteFunc(ScramMechanisms(), func(m int8) bool {
		return !slices.Contains(u[name], m) && !slices.Contains(u[name], meta.PlainOnly)
	})
}

// DeleteUsers deletes users that DescribeUsers has returned.
func DeleteUsers(ctx context.Context, adm Client, users Users) error {
	var deletions []kadm.DeleteSCRAM
	for _, name := range sortedKeys(users) {
		for _, m := range ScramMechanisms() {
			// Deleting SCRAM-SHA-256 makes the broker delete an imported PLAIN credential.
			imported := m == meta.ScramSHA256 && slices.Contains(users[name], meta.PlainOnly)
			if imported || slices.Contains(users[name], m) {
				deletions = append(deletions, kadm.DeleteSCRAM{User: name, Mechanism: kadm.ScramMechanism(m)})
			}
		}
	}
	return deleteCredentials(ctx, adm, deletions)
}

func deleteCredentials(ctx context.Context, adm Client, deletions []kadm.DeleteSCRAM) error {
	if len(deletions) == 0 {
		return nil
	}
	altered, err := adm.AlterUserSCRAMs(ctx, deletions, nil)
	if err != nil {
		return BrokerError("users", err, "")
	}
	var failures []error
	for _, u := range altered.Sorted() {
		if u.Err != nil {
			failures = append(failures, BrokerError("user "+u.User, u.Err, u.ErrMessage))
		}
	}
	return errors.Join(failures...)
}

// SetSigningSecret sets the secret with which an existing user's RocketMQ clients sign. An empty secret removes it.
func SetSigningSecret(ctx context.Context, adm Client, name, secret string) error {
	if _, err := DescribeUsers(ctx, adm, name); err != nil {
		return err
	}
	request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest() // kadm accepts only SCRAM's mechanisms
	if secret == "" {
		request.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{
			{Name: name, Mechanism: meta.SigningMechanism},
		}
	} else {
		request.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: name, Mechanism: meta.SigningMechanism, SaltedPassword: []byte(secret)},
		}
	}
	response, err := request.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return BrokerError("users", err, "")
	}
	for _, result := range response.Results {
		err, message := kerr.ErrorForCode(result.ErrorCode), TextOf(result.ErrorMessage)
		if errors.Is(err, kerr.UnsupportedSaslMechanism) {
			message = "this version of the broker does not serve RocketMQ clients"
		}
		if err != nil {
			return BrokerError("user "+result.User, err, message)
		}
	}
	return nil
}
