package console_test

import (
	"net/http"
	"testing"
)

func TestNameMeansTheSameForCreatingAndDeleting(t *testing.T) {
	t.Parallel()
	b := start(t)
	for _, action := range []string{"declare-queue", "delete-queue"} {
		path := "/console/do/" + action
		token := "&token=" + hidden(t, b.send("GET", path, ""), "token")
		request := hidden(t, b.send("POST", path, "queue=+jobs+"+token), "request")
		b.expect("typed", b.send("POST", path, "confirm=yes&request="+request+token), http.StatusSeeOther, "")
		b.expect("exact", b.try(action, "queue", " jobs "), http.StatusOK, "")
	}
	denial := b.try("add-acl", "user", "user:ann", "permission", "deny", "operations", "write", "name", "pay")
	b.expect("a rule for nobody", denial, http.StatusBadRequest, "matches no user")
}
