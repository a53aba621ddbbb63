package api

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Advise returns a command for a message, which shows it in single quotes. What is between them can be pasted into a shell.
// Pass it as an argument to Errorf, Warn or Textf, so that the reader of the message also gets it as data.
//
//	Advise("virtlvm guest stop %s --force", "db test")    'virtlvm guest stop "db test" --force'
//	Advise("virtlvm volume flatten %s:%s", "a b", "vda")  'virtlvm volume flatten "a b:vda"'
//	Advise("virtlvm guest stop %s --force", "-x")         'virtlvm guest stop --force -- -x'
//
// Each verb of the template takes one value, which must not be quoted yet, and stays within its word. A []string becomes one
// word for each element, and a Literal is more of the template. Write the arguments of a command before its options.
func Advise(template string, values ...any) Remedy {
	words := protectDashes(expand(template, values))
	remedy := Remedy{Line: lineOf(words)}
	if slices.ContainsFunc(words, commandWord.needsShell) {
		return remedy
	}
	for _, w := range words {
		remedy.Argv = append(remedy.Argv, w.text)
		if w.isPlaceholder() {
			remedy.Placeholders = append(remedy.Placeholders, w.text)
		}
	}
	return remedy
}

// AdviseOn is Advise for a command that must run on the given host, wherever the message is read.
func AdviseOn(host, template string, values ...any) Remedy {
	remedy := Advise(template, values...)
	remedy.Line = CommandLineOn(host, template, values...)
	remedy.Host = host
	return remedy
}

// CommandLine is Advise without the single quotes, for a command that stands alone in a field or on a line.
func CommandLine(template string, values ...any) string {
	return lineOf(protectDashes(expand(template, values)))
}

func lineOf(words []commandWord) string {
	texts := make([]string, len(words))
	for i, w := range words {
		texts[i] = w.text
		if w.isValue {
			texts[i] = shellWord(w.text)
		}
		texts[i] += w.suffix
	}
	return strings.Join(texts, " ")
}

// CommandLineOn is AdviseOn without the single quotes.
func CommandLineOn(host, template string, values ...any) string {
	line := CommandLine(template, values...)
	if strings.ContainsAny(line, shellCharacters) { // ssh hands its arguments to a second shell
		line = shellWord(line)
	}
	ssh := "ssh "
	if strings.HasPrefix(template, "virsh edit ") { // the editor needs a terminal
		ssh = "ssh -t "
	}
	return ssh + shellWord(host) + " " + line
}

// FillIn replaces the fields of a declared text, such as {guest}, and builds each command in it as Advise does.
// A command is in single quotes, after a space or at the start. One that begins with "ssh {FIELD}" is for that host.
func FillIn(text string, fields *strings.Replacer) Text {
	var filled strings.Builder
	var remedies []Remedy
	rest := " " + text
	for {
		prose, quoted, _ := strings.Cut(rest, " '")
		command, after, isCommand := strings.Cut(quoted, "'")
		if !isCommand {
			filled.WriteString(fields.Replace(rest))
			return Text{strings.TrimPrefix(filled.String(), " "), remedies}
		}
		remedy := fillInCommand(command, fields)
		remedies = append(remedies, remedy)
		filled.WriteString(fields.Replace(prose) + " " + remedy.String())
		rest = after
	}
}

func fillInCommand(command string, fields *strings.Replacer) Remedy {
	words := strings.Fields(command)
	var host string
	if strings.HasPrefix(command, "ssh {") {
		host = fields.Replace(words[1])
		words = words[2:]
	}
	var values []any
	for i, word := range words {
		if strings.Contains(word, "{") {
			values = append(values, fields.Replace(word))
			words[i] = "%s"
		}
	}
	if host == "" {
		return Advise(strings.Join(words, " "), values...)
	}
	return AdviseOn(host, strings.Join(words, " "), values...)
}

// Literal is a value that continues the template of a command, such as an optional "--force". It never has a user's text.
type Literal string

// Argv is a value with a whole command as virtlvm itself would run it, so that its dashes begin options.
type Argv []string

// Options is a value with optional options and their values, as in {"--vg", vg, "--on", host}.
type Options []string

// commandWord is a word of a command line.
type commandWord struct {
	text    string
	isValue bool   // it has a value of the template, which a shell or the program must not interpret
	suffix  string // for the shell, such as the ";" between two commands
}

func (w commandWord) isOption() bool { return !w.isValue && strings.HasPrefix(w.text, "-") }

func (w commandWord) isPlaceholder() bool {
	first, _ := utf8.DecodeRuneInString(w.text)
	return !w.isValue && unicode.IsUpper(first)
}

func (w commandWord) needsShell() bool {
	return w.suffix != "" || !w.isValue && strings.ContainsAny(w.text, shellCharacters)
}

// expand splits a template into words, and puts the values into them.
func expand(template string, values []any) []commandWord {
	var words []commandWord
	for field := range strings.FieldsSeq(template) {
		field, endsCommand := strings.CutSuffix(field, ";")
		verbs := min(strings.Count(field, "%"), len(values))
		words = append(words, expandField(field, values[:verbs])...)
		values = values[verbs:]
		if endsCommand {
			words[len(words)-1].suffix = ";"
		}
	}
	return words
}

func expandField(field string, values []any) []commandWord {
	if len(values) == 0 {
		return []commandWord{{text: field}}
	}
	switch value := values[0].(type) {
	case Literal:
		return expand(string(value), nil)
	case Argv:
		return wordsOf(value, func(i int) bool { return !strings.HasPrefix(value[i], "-") })
	case Options:
		return wordsOf(value, func(i int) bool { return i%2 == 1 })
	case []string:
		return wordsOf(value, func(int) bool { return true })
	default:
		return []commandWord{{text: fmt.Sprintf(field, values...), isValue: true}}
	}
}

func wordsOf(texts []string, isValue func(index int) bool) []commandWord {
	words := make([]commandWord, len(texts))
	for i, text := range texts {
		words[i] = commandWord{text: text, isValue: isValue(i)}
	}
	return words
}

// protectDashes moves the options before the first argument that begins with a dash, and ends them with "--".
func protectDashes(words []commandWord) []commandWord {
	for i, w := range words {
		belongsToOption := i > 0 && words[i-1].isOption()
		if !w.isValue || belongsToOption || !strings.HasPrefix(w.text, "-") {
			continue
		}
		end := len(words)
		if n := slices.IndexFunc(words[i:], commandWord.isOption); n >= 0 {
			end = i + n
		}
		return slices.Concat(words[:i], words[end:], []commandWord{{text: "--"}}, words[i:end])
	}
	return words
}

// shellCharacters are the printable characters that a shell interprets, other than the space.
const shellCharacters = "\"'`$\\&|;<>()*?[]{}#~!"

// shellWord quotes a text for an interactive shell. It avoids single quotes, which end a command in a message.
func shellWord(text string) string {
	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, isUnprintable) {
		return escapedWord(text)
	}
	if text != "" && !strings.ContainsAny(text, shellCharacters+" ") {
		return text
	}
	// Between double quotes, a backslash does not protect "!" from the expansion of the history.
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`", "!", `"\!"`).Replace(text) + `"`
}

// escapedWord writes a text as $'...', the only form in which a shell reads characters that cannot be printed.
func escapedWord(text string) string {
	var word strings.Builder
	for _, b := range []byte(text) {
		isPlain := b >= ' ' && b <= '~' && !strings.ContainsRune(`\'`, rune(b))
		if isPlain {
			word.WriteByte(b)
			continue
		}
		fmt.Fprintf(&word, `\x%02x`, b)
	}
	return "$'" + word.String() + "'"
}
