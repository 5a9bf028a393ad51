package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/docs"
)

// The table in the manual gives the right permission for every path.
func TestPageOfRights(t *testing.T) {
	var configPaths, alterPaths []string
	for pattern, op := range routePermissions {
		path, isGet := strings.CutPrefix(pattern, "GET ")
		switch {
		case op == 0, isGet && op == kmsg.ACLOperationDescribe:
		case isGet && op == kmsg.ACLOperationDescribeConfigs:
			configPaths = append(configPaths, path)
		case isGet && op == kmsg.ACLOperationAlter:
			alterPaths = append(alterPaths, path)
		default:
			t.Errorf("%s needs %v, which no row of the table in docs/permissions.md covers", pattern, op)
		}
	}
	slices.Sort(configPaths)
	slices.Sort(alterPaths)
	want := "| GET `" + strings.Join(configPaths, "`, `") + "` | DescribeConfigs |\n" +
		"| GET `" + strings.Join(alterPaths, "`, `") + "` | Alter |\n" +
		"| any other GET | Describe |\n| any other method | Alter |\n"
	page, err := docs.Pages.ReadFile("permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), want) {
		t.Errorf("docs/permissions.md has another table than:\n%s", want)
	}
}
