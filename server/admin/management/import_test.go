package management

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestEachEntryOfAnImportSucceedsOrIsNamed(t *testing.T) {
	server := start(t)
	_, answer := expect(t, server, `POST /api/definitions {
		"queues": [{"name": "a", "arguments": []}, {"name": "b", "durable": "perhaps"}, {"durable": true}, null, {"name": "c"}],
		"bindings": [{"source": "amq.direct", "destination": "a", "destination_type": "topic"}],
		"exchanges": {"name": "x"}}`, 400, ``)
	for _, named := range []string{"queues b: ", "queues[2]: it has no name", "queues[3]: ", "bindings amq.direct", "exchanges: it is not a list"} {
		if !strings.Contains(answer, named) {
			t.Errorf("%s does not have %q", answer, named)
		}
	}
	expect(t, server, `GET /api/queues`, 200, `[{"name": "a"}, {"name": "c"}]`)
	expect(t, server, `POST /api/definitions {}`, 400, ``)
	expect(t, server, `POST /api/definitions {"error": "not_authorized", "reason": "Login failed"}`, 400, ``)
}

func TestExportOfRabbitMQ4IsImportedWithItsUsers(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	expect(t, server, `PUT /api/users/admin {"password": "mine", "tags": "administrator"}`, 201, ``)
	const file = `{"rabbit_version": "4.2.0", "rabbitmq_definition_format": "cluster", "original_cluster_name": "old", "explanation": "",
		"users": [
			{"name": "guest", "password_hash": "` + hashOfGuest + `", "tags": ["administrator"], "limits": {}},
			{"name": "admin", "tags": ["administrator"]},
			{"name": "shop", "password_hash": "` + hashOfTest12 + `", "hashing_algorithm": "rabbit_password_hashing_sha256", "limits": {"max-channels": 9}}],
		"vhosts": [{"name": "app", "limits": [], "metadata": {"description": "billing", "tags": ["prod"], "default_queue_type": "undefined"}}],
		"permissions": [
			{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
			{"user": "shop", "vhost": "app", "configure": "^$", "write": "^$", "read": "log.*"}],
		"topic_permissions": [{"user": "shop", "vhost": "app", "exchange": "", "write": ".*", "read": ".*"}],
		"parameters": [{"component": "vhost-limits", "vhost": "app", "name": "limits", "value": {"max-queues": 5}}],
		"global_parameters": [{"name": "cluster_tags", "value": []}, {"name": "cluster_name", "value": "old"}],
		"queues": [{"name": "q", "vhost": "app", "type": "quorum", "durable": true, "arguments": {}}]}`
	expect(t, server, `POST /api/definitions?report=true `+file, 200, `{"not_taken": null, "skipped": [
		"users guest: the password is guest, which RabbitMQ accepts only from localhost and Balsa would accept from anywhere",
		"permissions guest: there is no user guest"],
		"notes": null}`)
	expect(t, server, `POST /api/definitions `+file, 204, ``)
	if !j.logsIn("shop", "test12") || !j.logsIn("admin", "mine") || j.logsIn("guest", "guest") {
		t.Error("shop must have the imported password, admin the former one, and guest none")
	}
	j.permits("shop read app catalog", "shop !write app logs", "admin alter", "guest !read / q")
	_, exported := expect(t, server, `GET /api/definitions`, 200, `{
		"users": [{"name": "admin"}, {"name": "shop", "limits": {"max-channels": 9}}],
		"permissions": [{"read": "log.*"}],
		"vhosts": [{"name": "/"}, {"metadata": {"description": "billing", "tags": ["prod"]}}], "queues": [{"type": "quorum"}],
		"parameters": [{"value": {"max-queues": 5}}]}`)
	if strings.Contains(exported, "password_hash\"") || strings.Contains(exported, `"old"`) {
		t.Errorf("exported: %s", exported)
	}
	expect(t, server, `POST /api/definitions `+exported, 204, ``)
}

func TestExportOfOneVHostIsImportedIntoThatVHost(t *testing.T) {
	server := start(t)
	const file = ` {"original_vhost_name": "billing", "metadata": {"description": "money"}, "limits": [], "queues": [{"name": "invoices"}]}`
	expect(t, server, `POST /api/definitions`+file, 204, ``)
	expect(t, server, `PUT /api/vhosts/copy`, 201, ``)
	expect(t, server, `POST /api/definitions/copy`+file, 204, ``)
	expect(t, server, `GET /api/queues`, 200, `[{"vhost": "billing"}, {"vhost": "copy"}]`)
	expect(t, server, `GET /api/definitions/copy`, 200, `{"original_vhost_name": "copy", "metadata": {"description": "money"}}`)
}

func TestFileThatRabbitMQ42ExportedIsImportedWhole(t *testing.T) {
	server, n := startNode(t, nil)
	file, err := os.ReadFile(filepath.Join("testdata", "rabbitmq-4.2.json")) // by GET /api/definitions
	if err != nil {
		t.Fatal(err)
	}
	expect(t, server, `POST /api/definitions `+string(file), 204, ``)
	j := newJudge(t, n)
	if !j.logsIn("ann", "sëcret") || j.logsIn("cert", "") || j.logsIn("guest", "guest") {
		t.Error("only ann must be able to log in")
	}
	j.permits("ann create shop jobs", "ann !create shop cl", "ann read shop jobs2", "ann !write / plain", "ann describe")
	expect(t, server, `GET /api/queues/shop/jobs`, 200, `{"type": "quorum", "effective_policy_definition": {"max-length": 100, "message-ttl": 1000}}`)
}

func TestImportChangesOnlyTheVirtualHostInItsPath(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/vhosts/stage`, 201, ``)
	const file = ` {"vhosts": [{"name": "other"}], "users": [{"name": "app", "password": "secret", "tags": ""}],
		"permissions": [{"user": "app", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
		"policies": [{"name": "p", "vhost": "/", "pattern": "q", "definition": {"max-length": 5}}],
		"exchanges": [{"name": "x", "vhost": "/", "type": "fanout"}], "queues": [{"name": "q", "vhost": "/"}],
		"bindings": [{"source": "x", "vhost": "/", "destination": "q"}]}`
	expect(t, server, `POST /api/definitions/stage?report=true`+file, 200, `{"not_taken": null, "skipped": [
		"vhosts other: this import changes only the virtual host stage",
		"permissions app: this import changes only the virtual host stage"]}`)
	for _, path := range []string{"queues/V/q", "exchanges/V/x", "policies/V/p"} {
		expect(t, server, "GET /api/"+strings.Replace(path, "V", "stage", 1), 200, ``)
		expect(t, server, "GET /api/"+strings.Replace(path, "V", "%2F", 1), 404, ``)
	}
	expect(t, server, `POST /api/definitions/stage?keep-vhosts=true {"queues": [{"name": "q", "vhost": "/"}]}`, 204, ``)
	expect(t, server, `GET /api/queues/%2F/q`, 200, ``)
}

func TestWholeNumbersMayHaveADecimalPoint(t *testing.T) {
	server := start(t)
	expect(t, server, `POST /api/definitions {"queues": [{"name": "q", "arguments": {"x-max-length": 1000.0}}],
		"policies": [{"name": "p", "pattern": "q", "definition": {"message-ttl": 6e4}}]}`, 204, ``)
	expect(t, server, `GET /api/queues/%2F/q`, 200, `{"arguments": {"x-max-length": 1000}}`)
	_, answer := expect(t, server, `PUT /api/queues/%2F/r {"arguments": {"x-max-length": 1.5}}`, 400, ``)
	if !strings.Contains(answer, "floating-point") {
		t.Error(answer)
	}
}

func TestLoadNamesAPasswordThatItDoesNotApply(t *testing.T) {
	server := start(t)
	const plain, hashed = `"password": "test12"`, `"password_hash": "` + hashOfTest12 + `"`
	const none, hidden = `"password_hash": ""`, `"password_hash": "(hidden)"`
	for n, tc := range []struct {
		first, second string
		notes         int
	}{
		{plain, plain, 0},
		{hashed, hashed, 0},
		{hashed, plain, 0},
		{none, none, 0},
		{plain, hidden, 0},
		{plain, `"password": "other"`, 1},
		{hashed, `"password_hash": "` + hashOfGuest + `"`, 1},
		{hashed, `"password_hash": "AA=="`, 1},
		{plain, none, 1},
		{none, plain, 1},
	} {
		expect(t, server, fmt.Sprintf(`PUT /api/users/u%d {%s}`, n, tc.first), 201, ``)
		users := fmt.Appendf(nil, `[{"name": "u%d", %s}]`, n, tc.second)
		report, err := server.Config.Handler.(*API).Load(t.Context(), Definitions{"users": users})
		testkit.Must(t, err)
		if len(report.Notes) != tc.notes {
			t.Errorf("%s, then %s: notes %q, want %d", tc.first, tc.second, report.Notes, tc.notes)
		}
	}
}
