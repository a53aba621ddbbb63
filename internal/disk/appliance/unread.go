package appliance

import (
	"regexp"
	"slices"
	"strings"
)

// A parser reads its source only through settings or node, which note each key that is read. What remains unread is named in
// Guest.Dropped, unless a rule calls it harmless. A parser that does not understand a value names it with oneOf or flag.

// rule says what the loss of some unread keys means.
type rule struct {
	match *regexp.Regexp // of the key, a line break and the value
	what  string         // empty if neither the guest nor its administrator would miss them
}

// lost returns a rule for patterns of the form KEY or KEY=VALUE, which are separated by white space. Both parts are regular
// expressions that ignore case. In XML, KEY is the end of a path such as Item/@bound. The suffix /** includes all below it.
func lost(what, patterns string) rule {
	var all []string
	for pattern := range strings.FieldsSeq(patterns) {
		key, value, found := strings.Cut(pattern, "=")
		if !found {
			value = ".*"
		}
		all = append(all, "(?:"+strings.Replace(key, "/**", "(?:/.*)?", 1)+`)\n(?:`+value+")")
	}
	return rule{regexp.MustCompile(`(?i)^(?:.*/)?(?:` + strings.Join(all, "|") + `)$`), what}
}

func harmless(patterns string) rule { return lost("", patterns) }

// dropByRule applies the first rule that matches an unread key, and reports whether there is one.
func (g *Guest) dropByRule(rules []rule, key, value string) bool {
	const perKey = 16                                        // the cost of a match apart from the key
	if g.unread += perKey + len(key); g.unread > maxUnread { // complete refuses it
		return true
	}
	line := key + "\n" + printable(value)
	i := slices.IndexFunc(rules, func(r rule) bool { return r.match.MatchString(line) })
	if i >= 0 && rules[i].what != "" {
		g.drop("%s", rules[i].what)
	}
	return i >= 0
}

// oneOf returns a value in lower case if it is among the known ones, which are separated by spaces. It names any other.
func (g *Guest) oneOf(key, value, known string) string {
	if lower := strings.ToLower(value); lower == "" || slices.Contains(strings.Fields(known), lower) {
		return lower
	}
	g.dropValue(key, value)
	return ""
}

func (g *Guest) dropValue(key, value string) {
	g.drop(`the value "%s" of %s`, printable(value), printable(key))
}

// The spellings of boolean values in all formats.
const (
	truths     = "true yes on 1"
	falsehoods = "false no off 0"
)

func isTrue(value string) bool {
	return slices.Contains(strings.Fields(truths), strings.ToLower(value))
}

// flag interprets a boolean value. It returns byDefault if the value is empty or unknown.
func (g *Guest) flag(key, value string, byDefault bool) bool {
	if value = g.oneOf(key, value, truths+" "+falsehoods); value == "" {
		return byDefault
	}
	return isTrue(value)
}

// count interprets an optional number. It returns 0 if the value is empty or no such number.
func (g *Guest) count(key, value string) int {
	n := number(value)
	if n <= 0 && value != "" && value != "0" {
		g.dropValue(key, value)
	}
	return max(n, 0)
}
