// Package base holds what the command packages share: connections to brokers, common flags, output, prompts and exit
// codes. It defines no commands.
package base

// NoVersion is the version of a build that has none.
const NoVersion = "dev"

// The version and commit of this binary. Package cli sets them at start-up from its linker variables.
var Version, Commit = NoVersion, ""

func VersionString() string {
	if Commit == "" {
		return Version
	}
	return Version + " (" + Commit + ")"
}
