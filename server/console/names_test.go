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
		confirmation := confirmationOf(t, b.send("POST", path, "queue=+jobs+"+token))
		b.expect("typed", b.send("POST", path, confirmation+token), http.StatusSeeOther, "")
		b.expect("exact", b.try(action, "queue", " jobs "), http.StatusOK, "")
	}
	denial := b.try("add-acl", "user", "user:ann", "permission", "deny", "operations", "write", "name", "pay")
	b.expect("a rule for nobody", denial, http.StatusBadRequest, "matches no user")
}
