package console

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func userActions() []*action {
	user := field{name: "user", label: "User", required: true, kind: fixed}
	password := field{name: "password", label: "New password", kind: secret}
	repeated := field{name: "password-again", label: "Repeat the password", kind: secret}
	return []*action{
		{
			name: "create-user", section: "clients", list: "users", title: "Create a user", verb: "Create", prepare: createUser,
			fields: []field{
				vhostParam,
				{
					name: "user", label: "Name", required: true, isName: true,
					help: "The next page asks for the password.",
				},
				password, repeated,
			},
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

// storePassword sets a user's password to the one entered in a form. A JSON request may omit the field that repeats the
// password.
func (v *visit) storePassword(user string, mechanisms []int8, in url.Values) error {
	if in.Has("password-again") && in.Get("password-again") != in.Get("password") {
		return operations.Invalid("the two passwords differ")
	}
	return operations.SetPassword(v.ctx, v.adm, user, in.Get("password"), mechanisms)
}

func createUser(v *visit, in url.Values) (*Change, error) {
	login, err := nameOf(in, "user")
	if err != nil {
		return nil, err
	}
	if err := operations.CheckUserName(login); err != nil {
		return nil, err
	}

	vhost := vhostOf(in)
	user := v.nameIn(vhost, login)
	if exists, err := operations.UserExists(v.ctx, v.adm, user); exists {
		return nil, &statusError{http.StatusConflict, fmt.Sprintf("the user %s exists already", humanize.Name(user))}
	} else if err != nil {
		return nil, err
	}
	if err := v.c.o.Node().Image().CheckNewLogin(v.space().Name(user)); err != nil {
		return nil, &statusError{http.StatusConflict, err.Error()}
	}

	back := link("users")
	if user != login { // The operator continues with the virtual host.
		back = link("vhost", "vhost", vhost)
	}
	return &Change{
		Says:    "Create the user " + humanize.Name(login) + inVHost(vhost) + ".",
		Command: v.command("user create", []string{login}, vhostFlags(vhost)...), back: back,
		do: func() (string, error) {
			err := v.storePassword(user, operations.ScramMechanisms(), in)
			return "The user " + humanize.Name(login) + " was created. ACLs decide what this user may do.", err
		},
	}, nil
}

func setPassword(v *visit, in url.Values) (*Change, error) {
	user := in.Get("user")
	users, err := operations.DescribeUsers(v.ctx, v.adm, user)
	if err != nil {
		return nil, err
	}
	return &Change{
		Says:    "Change the password of the user " + humanize.Name(user) + " and close its connections.",
		Command: v.command("user password", []string{user}), back: link("users"),
		do: func() (string, error) {
			err := v.storePassword(user, users.PasswordMechanisms(user), in)
			return "The password of " + humanize.Name(user) + " was changed.", err
		},
	}, nil
}

func deleteUser(v *visit, in url.Values) (*Change, error) {
	user := in.Get("user")
	users, err := operations.DescribeUsers(v.ctx, v.adm, user)
	if err != nil {
		return nil, err
	}
	says := "Delete the user " + humanize.Name(user) + " with its allow rules, and close the user's connections."
	if v.id.Principal == "User:"+v.space().Name(user) {
		says += " You are logged in as this user."
	}
	return &Change{
		Says: says, Command: v.command("user delete", []string{user}), back: link("users"),
		do: func() (string, error) {
			return "The user " + humanize.Name(user) + " was deleted.", operations.DeleteUsers(v.ctx, v.adm, users)
		},
	}, nil
}
