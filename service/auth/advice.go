package auth

import (
	"regexp"
	"strings"
)

// These functions build the conversion commands that error messages suggest, ready to paste into a shell. Each writes a
// new file, because OpenSSL truncates its output before reading its input and would destroy a key converted in place.
// TestAdvisedCommandsWork runs them all.

func convertKey(file string) string {
	return "openssl pkey -in " + shellWord(file) + " -out " + shellWord(file+".converted.key")
}

func convertPKCS12(file string) string {
	return "openssl pkcs12 -in " + shellWord(file) + " -nodes -out " + shellWord(file+".converted.pem")
}

func convertJKS(file string) string {
	return "keytool -importkeystore -srckeystore " + shellWord(file) + " -destkeystore " + shellWord(file+".converted.p12") + " -deststoretype PKCS12"
}

var plainWord = regexp.MustCompile(`^[\w./:@+=-]+$`)

// shellWord quotes a file name for a POSIX shell, if it needs that.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
