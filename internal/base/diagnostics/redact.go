package diagnostics

import (
	"regexp"
	"slices"
	"strings"

	"github.com/beevik/etree"
)

const redacted = "REDACTED"

// A log can quote anything, so what looks like a credential is removed from every file. Each pattern keeps its group.
var credentials = []*regexp.Regexp{
	regexp.MustCompile(`(?i)((?:passw(?:or)?d|passphrase|token)["']?[ \t]*[=:][ \t]*")(?:[^"\\\n]|\\.)+`),
	regexp.MustCompile(`(?i)((?:passw(?:or)?d|passphrase|token)["']?[ \t]*[=:][ \t]*')[^'\n]+`),
	regexp.MustCompile(`(?i)((?:passw(?:or)?d|passphrase|token)\\*["']?[ \t]*[=:][ \t]*\\+")[^\\\n]+`), // within a JSON string
	regexp.MustCompile(`(?i)(passw(?:or)?d(?:=|: )|passphrase=|token=)[^\s"'\\]+`),
	regexp.MustCompile(`(\bsecret\b\S*\bdata\\*"?[=:]\\*"?)[^\s,"'\\]+`), // QEMU's secret object
	// redactXML omits the description of a guest, which the arguments of a command repeat: in JSON, or in JSON within a string.
	regexp.MustCompile(`(?i)("description":[ \t]*")(?:[^"\\\n]|\\.)+`),
	regexp.MustCompile(`(?i)(\\"description\\":[ \t]*\\")(?:[^"\\\n]|\\[^"\\]|\\\\(?:[^"\\\n]|\\.))+`),
	// So does the result of guest.set, with the former one. The rest of the string, or else of the line, is removed.
	regexp.MustCompile(`(description: \\+")(?:[^"\\\n]|\\.)+`),
	regexp.MustCompile(`(description: ").+`),
	regexp.MustCompile(`(://[^\s/:@"]*:)[^\s/@"]+@`),
	regexp.MustCompile(`(https?://[^\s?"'\\]*\?)[^\s"'\\]+`),
}

var privateKey = regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----).*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)`)

func redact(text string) string {
	var out strings.Builder
	for line := range strings.Lines(privateKey.ReplaceAllString(text, "${1}"+redacted)) {
		// The patterns take about a second per MiB, and each needs one of these words.
		words := []string{"pass", "token", "secret", "://", "description"}
		if lower := strings.ToLower(line); slices.ContainsFunc(words, func(word string) bool { return strings.Contains(lower, word) }) {
			for _, pattern := range credentials {
				line = pattern.ReplaceAllString(line, "${1}"+redacted)
			}
		}
		out.WriteString(line)
	}
	return out.String()
}

// redactXML removes the passwords of a guest, and the elements in which administrators pass data to it.
func redactXML(text string) string {
	doc := etree.NewDocument()
	if doc.ReadFromString(text) != nil || doc.Root() == nil {
		return "<!-- it cannot be parsed, and was omitted -->"
	}
	redactElement(doc.Root())
	out := etree.NewDocumentWithRoot(doc.Root())
	text, _ = out.WriteToString() //nolint:errcheck // it writes to memory
	return text
}

func redactElement(e *etree.Element) {
	freeText := []string{"description", "title", "metadata", "sysinfo", "cmdline", "initarg", "initenv", "cookies", "launchSecurity"}
	if e.Space != "" || slices.Contains(freeText, e.Tag) { // a namespace can add anything, as qemu:commandline does
		e.Child, e.Attr = nil, nil
		e.SetText(redacted)
	}
	for i, a := range e.Attr {
		if a.Key == "passwd" || a.Key == "query" {
			e.Attr[i].Value = redacted
		}
	}
	for _, child := range e.ChildElements() {
		redactElement(child)
	}
}
