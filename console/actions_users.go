package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func userActions() []*action {
	user := field{name: "user", label: "User", required: true, kind: fixed}
	password := field{name: "password", label: "New password", kind: secret}
	repeated := field{name: "password-again", label: "Repeat the password", kind: secret}
	return []*action{
		{
			name: "create-user", section: "clients", list: "users", title: "Create a user", verb: "Create", prepare: createUser,
			fields: []field{{name: "user", label: "Name", required: true, help: "The next page asks for the password."}, password, repeated},
		},
		{
			name: "set-password", section: "clients", list: "users", title: "Change a password", verb: "Change", prepare: setPassword,
			fields: []field{user, password, repeated},
		},
		{
			name: "delete-user", section: "clients", list: "users", title: "Delete a user", verb: "Delete", danger: true, prepare: deleteUser,
			fields: []field{user},
		},
	}
}

// mechanismsOf returns the SCRAM mechanisms for which a user has a password.
func (v *visit) mechanismsOf(user string) (mechanisms []kadm.ScramMechanism, err error) {
	described, err := v.adm.DescribeUserSCRAMs(v.ctx, user)
	if err != nil {
		return nil, operations.BrokerError("users", err, "")
	}
	switch d := described[user]; {
	case errors.Is(d.Err, kerr.ResourceNotFound):
		return nil, operations.Missing("there is no user %s", words.Name(user))
	case d.Err != nil:
		return nil, operations.BrokerError("user "+words.Name(user), d.Err, d.ErrMessage)
	}
	for _, c := range described[user].CredInfos {
		// The user was imported from RabbitMQ. A request for any SCRAM mechanism replaces or deletes the imported
		// credential.
		if int8(c.Mechanism) == meta.PlainOnly {
			c.Mechanism = kadm.ScramSha256
		}
		mechanisms = append(mechanisms, c.Mechanism)
	}
	return mechanisms, nil
}

func (v *visit) alterUser(user string, deletions []kadm.DeleteSCRAM, upsertions []kadm.UpsertSCRAM) error {
	altered, err := v.adm.AlterUserSCRAMs(v.ctx, deletions, upsertions)
	if err == nil {
		err = altered[user].Err
	}
	if err != nil {
		return operations.BrokerError("user "+words.Name(user), err, altered[user].ErrMessage)
	}
	return nil
}

// storePassword sets a user's password to the one entered in a form. A JSON request may omit the field that repeats the
// password.
func (v *visit) storePassword(user string, mechanisms []kadm.ScramMechanism, in url.Values) error {
	password := in.Get("password")
	switch {
	case password == "":
		return operations.Invalid("the password is empty")
	case in.Has("password-again") && in.Get("password-again") != password:
		return operations.Invalid("the two passwords differ")
	}
	var upsertions []kadm.UpsertSCRAM
	for _, m := range mechanisms {
		upsertions = append(upsertions, kadm.UpsertSCRAM{User: user, Mechanism: m, Iterations: meta.MinIterations, Password: password})
	}
	return v.alterUser(user, nil, upsertions)
}

func createUser(v *visit, in url.Values) (*Change, error) {
	user, err := nameOf(in, "user")
	if err != nil {
		return nil, err
	}
	if err := meta.CheckUserName(user); err != nil {
		return nil, operations.Invalid("%v", err)
	}
	if _, err := v.mechanismsOf(user); err == nil {
		return nil, &statusError{http.StatusConflict, fmt.Sprintf("the user %s exists already", words.Name(user))}
	} else if !operations.NotFound(err) {
		return nil, err
	}
	return &Change{
		Says: "Create the user " + words.Name(user) + ".", Command: v.command("user create", []string{user}), back: link("users"),
		do: func() (string, error) {
			err := v.storePassword(user, []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512}, in)
			return "The user " + words.Name(user) + " was created. ACLs decide what this user may do.", err
		},
	}, nil
}

func setPassword(v *visit, in url.Values) (*Change, error) {
	user := in.Get("user")
	mechanisms, err := v.mechanismsOf(user)
	if err != nil {
		return nil, err
	}
	return &Change{
		Says:    "Change the password of the user " + words.Name(user) + ". Open connections stay open.",
		Command: v.command("user password", []string{user}), back: link("users"),
		do: func() (string, error) {
			return "The password of " + words.Name(user) + " was changed.", v.storePassword(user, mechanisms, in)
		},
	}, nil
}

func deleteUser(v *visit, in url.Values) (*Change, error) {
	user := in.Get("user")
	mechanisms, err := v.mechanismsOf(user)
	if err != nil {
		return nil, err
	}
	var deletions []kadm.DeleteSCRAM
	for _, m := range mechanisms {
		deletions = append(deletions, kadm.DeleteSCRAM{User: user, Mechanism: m})
	}
	says := "Delete the user " + words.Name(user) + " and close the user's connections. The ACLs stay, and apply to a new user of this name."
	if v.id.Principal == "User:"+user {
		says += " You are logged in as this user."
	}
	return &Change{
		Says: says, Command: v.command("user delete", []string{user}), back: link("users"),
		do: func() (string, error) {
			return "The user " + words.Name(user) + " was deleted.", v.alterUser(user, deletions, nil)
		},
	}, nil
}
