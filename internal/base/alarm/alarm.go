// Package alarm declares every type of alarm, and renders an alarm from its type and its subject.
// docs/reference/alarms.md lists the declarations.
package alarm

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// KindProblem is the kind of the alarms that `virtlvm status` lists as problems.
const KindProblem = "problem"

// maxNamed is the number of objects that a text names.
const maxNamed = 6

// Type declares one cause of an alarm. Its texts can contain the fields of About as {host}, {guest}, {uuid}, {vg},
// {volume}, {peer}, {name} and {objects}.
type Type struct {
	// Key and Cause never change their meaning once they are released. Several causes can share a key.
	Key, Cause string
	Severity   string
	Title      string
	Remedy     string // empty if the detail includes it
	Kind       string // KindProblem by default
	// Former is the key under which release 0.2.0 reported the condition on each host.
	Former string
	// Unsafe means that a guest's data or its next write is at risk now.
	Unsafe bool
	// Shared means that a host drops the alarm when it cannot read the shared storage.
	Shared bool
	// Follows means that it is a mere consequence if its host also reports its storage or its locks.
	Follows bool
	// Reboot means that the reboot of a drained host is expected to cause it.
	Reboot bool
}

// types is complete once the package is initialized.
var types []*Type

func declare(t Type) *Type {
	t.Kind = cmp.Or(t.Kind, KindProblem)
	types = append(types, &t)
	return &t
}

// Types returns all declarations.
func Types() []*Type { return slices.Clone(types) }

// About is the subject of an alarm.
type About struct {
	Host                          string // the reporting host by default
	Guest, UUID, VG, Volume, Peer string
	Name                          string // of a policy, target, group, command or check
	// Objects are those that are affected. The default is the most specific of the other fields.
	Objects []string
	Guests  int // see api.Alarm
	Detail  string
	Remedy  string // replaces that of the type
	// Advised are the commands in Detail and Remedy.
	Advised []api.Remedy
}

// Problem is an alarm before it is rendered.
type Problem struct {
	Type *Type
	About
}

// Raise returns a problem of this type.
func (t *Type) Raise(about About) *Problem { return &Problem{t, about} }

// If returns a problem with err as its detail, or nil if err is nil.
func (t *Type) If(err error, about About) *Problem {
	if err == nil {
		return nil
	}
	about.Detail = err.Error()
	about.Advised = slices.Concat(about.Advised, api.RemediesOf(err))
	return t.Raise(about)
}

// Render returns the alarms that a host reports for the problems that are not nil.
func Render(host string, problems ...*Problem) (all []api.Alarm) {
	for _, p := range problems {
		if p != nil {
			all = append(all, p.On(host))
		}
	}
	return all
}

// On returns the alarm that a host reports for a problem.
func (p Problem) On(host string) api.Alarm {
	t := p.Type
	p.Host = cmp.Or(p.Host, host)
	if len(p.Objects) == 0 {
		p.Objects = []string{cmp.Or(p.Guest, p.Volume, p.VG, p.Name, p.Host)}
	}
	p.Objects = union(p.Objects)
	text := p.replacer(func(s string) string { return s })
	declared := api.FillIn(t.Remedy, text)
	a := api.Alarm{
		Key: p.key(t.Key), Kind: t.Kind, Severity: t.Severity, Causes: map[string][]string{t.Cause: p.Objects},
		Title: api.OneLine(text.Replace(t.Title)), Detail: api.OneLine(p.Detail),
		Remedy: api.OneLine(cmp.Or(p.Remedy, declared.Message)),
	}
	a.Remedies = api.RemediesIn(Text(a), p.Advised, declared.Remedies)
	if p.Guest != "" {
		a.GuestNames = []string{p.Guest}
	}
	if p.Guests > 1 {
		a.Guests = p.Guests
	}
	if host != "" {
		a.Hosts = []string{host}
	}
	if t.Former != "" {
		a.FormerKeys = []string{p.key(t.Former)}
	}
	return a
}

// Condition describes a problem without its remedy.
func (p Problem) Condition() string {
	a := p.On("")
	a.Remedy = ""
	return Text(a)
}

func (a About) replacer(escape func(string) string) *strings.Replacer {
	_, lv, _ := strings.Cut(a.Volume, "/")
	pairs := []string{
		"{host}", a.Host, "{guest}", a.Guest, "{uuid}", a.UUID, "{vg}", a.VG, "{volume}", a.Volume, "{lv}", lv,
		"{peer}", a.Peer, "{name}", a.Name, "{objects}", List(a.Objects),
	}
	for i := 1; i < len(pairs); i += 2 {
		pairs[i] = escape(pairs[i])
	}
	return strings.NewReplacer(pairs...)
}

// key returns a key without spaces and control characters.
func (a About) key(pattern string) string {
	if strings.HasPrefix(pattern, KindProblem+"/") {
		return a.replacer(func(s string) string { return url.PathEscape(strings.ReplaceAll(s, " ", "-")) }).Replace(pattern)
	}
	return a.replacer(url.PathEscape).Replace(pattern)
}

// KeyOf returns the key of this type for a subject.
func (t *Type) KeyOf(about About) string { return about.key(t.Key) }

// List names the first objects, and counts the others.
func List(objects []string) string {
	if len(objects) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(objects[:maxNamed], ", "), len(objects)-maxNamed)
	}
	return strings.Join(objects, ", ")
}

func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// Is reports whether one of the types of an alarm has a property. One that an earlier release has stored has no causes,
// so the first part of its key decides.
func Is(a api.Alarm, property func(*Type) bool) bool {
	class, _, _ := strings.Cut(a.Key, "/")
	return slices.ContainsFunc(types, func(t *Type) bool {
		_, caused := a.Causes[t.Cause]
		return (caused || a.Causes == nil && strings.HasPrefix(t.Key, class+"/")) && property(t)
	})
}

// IsUnsafe reports whether an alarm has a cause that is declared Unsafe.
func IsUnsafe(a api.Alarm) bool {
	return a.Causes != nil && Is(a, func(t *Type) bool { return t.Unsafe })
}

// Text returns an alarm as one line.
func Text(a api.Alarm) string {
	if a.Causes != nil && a.Detail != "" {
		return join(a.Title+": "+a.Detail, a.Remedy)
	}
	return join(a.Title, a.Detail, a.Remedy)
}

// Line is Text for the problems of a status.
func Line(a api.Alarm) string {
	if IsUnsafe(a) {
		return "ALARM: " + Text(a)
	}
	return Text(a)
}

func join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "; ")
}
