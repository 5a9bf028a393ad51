package kafka

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// listsOf returns each response that has a splitter, with n elements in each list.
func listsOf(n int) []kmsg.Response {
	groups, transactions := &kmsg.ListGroupsResponse{ErrorCode: 1}, &kmsg.ListTransactionsResponse{}
	configs, quotas := &kmsg.ListConfigResourcesResponse{}, &kmsg.DescribeClientQuotasResponse{}
	users := &kmsg.DescribeUserSCRAMCredentialsResponse{}
	users.UnknownTags.Set(7, []byte("after the list"))
	var rules []kmsg.DescribeACLsResponseResourceACL
	var matches []kmsg.DeleteACLsResponseResultMatchingACL
	for i := range n {
		name := fmt.Sprint("name-", i)
		groups.Groups = append(groups.Groups, kmsg.ListGroupsResponseGroup{Group: name, GroupState: "Empty"})
		transactions.TransactionStates = append(transactions.TransactionStates,
			kmsg.ListTransactionsResponseTransactionState{TransactionalID: name})
		configs.ConfigResources = append(configs.ConfigResources,
			kmsg.ListConfigResourcesResponseConfigResource{Name: name})
		quotas.Entries = append(quotas.Entries, kmsg.DescribeClientQuotasResponseEntry{
			Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: "user", Name: &name}},
		})
		users.Results = append(users.Results, kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name})
		rules = append(rules, kmsg.DescribeACLsResponseResourceACL{Principal: name})
		matches = append(matches, kmsg.DeleteACLsResponseResultMatchingACL{Principal: name})
	}
	return []kmsg.Response{
		groups, transactions, configs, quotas, users,
		&kmsg.DescribeACLsResponse{Resources: []kmsg.DescribeACLsResponseResource{
			{ResourceName: "a", ACLs: rules}, {ResourceName: "empty"}, {ResourceName: "last", ACLs: rules},
		}},
		&kmsg.DeleteACLsResponse{Results: []kmsg.DeleteACLsResponseResult{{ErrorCode: 1}, {MatchingACLs: matches}}},
	}
}

func TestListIsEncodedInSmallPieces(t *testing.T) {
	const small = 100
	for _, n := range []int{0, 1, 2, 126, 127, 300} { // A flexible length takes two bytes from 127 on.
		for _, resp := range listsOf(n) {
			for version := range resp.MaxVersion() + 1 {
				resp.SetVersion(version)
				what := fmt.Sprintf("%T of version %d with %d elements", resp, version, n)
				var got []byte
				splitterOf(resp)(func() []byte {
					b := resp.AppendTo(nil)
					if len(b) > small {
						t.Fatalf("%s took a buffer of %d bytes, want at most %d", what, len(b), small)
					}
					return b
				}, func(b []byte) { got = append(got, b...) })
				if want := resp.AppendTo(nil); !bytes.Equal(got, want) {
					t.Errorf("%s is encoded as %x, want %x", what, got, want)
				}
			}
		}
	}
}
