package management

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

func TestImportChangesAnExistingUserOnlyWithConsent(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	expect(t, server, `PUT /api/users/app {"password": "mine"}`, 201, ``)
	const file = ` {"vhosts": [{"name": "shop"}],
		"users": [{"name": "app", "password": "theirs", "tags": "monitoring"}],
		"permissions": [{"user": "app", "vhost": "shop", "configure": "", "write": "", "read": ".*"}]}`
	expect(t, server, `POST `+ReviewPath+file, 200, `{"changes": [
		"the existing user app may have another password, which the file replaces",
		"the existing user app gets the tag monitoring", "the existing user app gets new permissions in vhost shop"]}`)
	expect(t, server, `POST /api/definitions`+file, 409, ``)
	expect(t, server, `GET /api/vhosts/shop`, 404, ``)
	j.permits("app !read shop q", "app !describe")

	expect(t, server, `POST /api/definitions?change-users=true`+file, 204, ``)
	j.permits("app read shop q", "app describe")
	if !j.logsIn("app", "theirs") || j.logsIn("app", "mine") {
		t.Error("after an import with consent, app does not have exactly the password of the file")
	}

	// Neither a repetition nor a revocation needs consent.
	expect(t, server, `POST /api/definitions`+file, 204, ``)
	expect(t, server, `POST /api/definitions`+strings.NewReplacer("monitoring", "", ".*", "^q$").Replace(file), 204, ``)
	j.permits("app read shop q", "app !read shop other", "app !describe")
}

func TestEntriesThatReferToARefusedOneAreRefused(t *testing.T) {
	server, n := startNode(t, nil)
	expect(t, server, `PUT /api/queues/%2F/pay {"arguments": {"x-max-length": 1}}`, 201, ``)
	const all = `"configure": ".*", "write": ".*", "read": ".*"`
	_, answer := expect(t, server, `POST /api/definitions?report=true {
		"users": [{"name": "odd", "password": "x", "limits": {"max-nothing": 1}}],
		"permissions": [{"user": "odd", `+all+`}, {"user": "absent", `+all+`}],
		"queues": [{"name": "pay"}], "bindings": [{"source": "amq.fanout", "destination": "pay"}]}`, 200, ``)
	for _, want := range []string{
		"the queue pay was not imported", "the user odd was not imported", "absent in vhost /: there is no such user",
	} {
		if !strings.Contains(answer, want) {
			t.Errorf("the import has answered %s, want %q", answer, want)
		}
	}
	expect(t, server, `GET /api/exchanges/%2F/amq.fanout/bindings/source`, 200, `[]`)
	newJudge(t, n).permits("odd !read / pay")
}

func load(t *testing.T, server *httptest.Server, file string) {
	t.Helper()
	d, err := ParseDefinitions([]byte(file))
	testkit.Must(t, err)
	_, err = server.Config.Handler.(*API).Load(t.Context(), d)
	testkit.Must(t, err)
}

func TestRevocationOutlastsTheDefinitionsFile(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	const file = `{"users": [{"name": "app", "password": "leaked", "tags": "administrator"}],
		"permissions": [{"user": "app", "configure": "", "write": "", "read": "^q$"}]}`
	load(t, server, file)
	j.permits("app alter", "app read / q")

	// A changed tag is applied, and does not bring back the password or the permission.
	expect(t, server, `PUT /api/users/app {"password": "new"}`, 204, ``)
	demoted := strings.Replace(file, "administrator", "", 1)
	load(t, server, demoted)
	expect(t, server, `DELETE /api/permissions/%2F/app`, 204, ``)
	load(t, server, demoted)
	j.permits("app !alter", "app !read / q")
	if j.logsIn("app", "leaked") {
		t.Error("after a start with the file, the replaced password works again")
	}

	expect(t, server, `DELETE /api/users/app`, 204, ``)
	load(t, server, file)
	expect(t, server, `GET /api/users/app`, 404, ``)
	load(t, server, strings.Replace(demoted, "leaked", "third", 1))
	if !j.logsIn("app", "third") {
		t.Error("a new password in the file has not created the user again")
	}
	j.permits("app read / q")
}

func TestDefinitionsFileGrantsNothingToAnotherUserOfTheSameName(t *testing.T) {
	server, n := startNode(t, nil)
	expect(t, server, `PUT /api/users/app {"password": "mine"}`, 201, ``)
	for range 2 {
		load(t, server, `{"users": [{"name": "app", "password": "theirs", "tags": "administrator"}],
			"permissions": [{"user": "app", "configure": "", "write": "", "read": ".*"}]}`)
		newJudge(t, n).permits("app !alter", "app !read / q")
	}
}

func TestAccountChangesOnlyWithItsVariables(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	start := func(name, password, works, refused string) {
		t.Helper()
		testkit.Must(t, server.Config.Handler.(*API).LoadAccount(t.Context(), name, password, nil))
		if !j.logsIn(name, works) || j.logsIn("first", refused) {
			t.Errorf("after a start with %s:%s, want %[1]s:%[3]s to work, and not first:%s",
				name, password, works, refused)
		}
	}
	start("first", "leaked", "leaked", "other")
	expect(t, server, `PUT /api/users/first {"password": "changed"}`, 204, ``)
	start("first", "leaked", "changed", "leaked")
	start("first", "next", "next", "changed")
	start("second", "next", "next", "next")
	j.permits("first !alter", "second alter", "second read / orders")
}

func TestListsShowOnlyTheVHostsOfTheUser(t *testing.T) {
	var rights authtest.Rights
	server := startWith(t, rights.Guard(t))
	expect(t, server, `PUT /api/vhosts/shop`, 201, ``)
	expect(t, server, `PUT /api/vhosts/other`, 201, ``)
	rights.Only(t, "all vhost shop")
	_, list := expect(t, server, `GET /api/exchanges`, 200, ``)
	if !strings.Contains(list, `"shop"`) || strings.Contains(list, `"other"`) || strings.Contains(list, `"/"`) {
		t.Errorf("a user of shop gets the exchanges %s, want only those of shop", list)
	}
}
