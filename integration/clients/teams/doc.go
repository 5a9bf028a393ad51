// Package teams checks that programs cannot tell a team from a cluster. It starts one cluster, and runs the other
// suites of clients in two processes at once, as two teams with identical names. Meanwhile, the administrator of a
// third team asks for everything on every route, and must find nothing of either. See docs/design/teams.md.
//
// The tests run in a network namespace. They skip if they cannot create one. With -short, they run a part of the suites
// that needs neither Java nor a download. -run Suites/NAME selects a suite.
package teams
