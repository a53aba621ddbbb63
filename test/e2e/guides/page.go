// Package guides says which test runs the commands in each section of the how-to guides. TestGuides, in package scenario, types
// most of them as the pages show them.
package guides

import (
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Guide is a page of docs/how-to. Each of its sections with a code block is in a part, or in one of the two maps.
type Guide struct {
	Page  string
	Parts []Part
	// Elsewhere has, by heading, the tests that run the same commands, as TestX or TestX/scenario, separated by spaces.
	Elsewhere map[string]string
	// Untested has, by heading, why no test runs its commands. docs/reference/support.md tells users what has not run.
	Untested map[string]string
}

// Part is a sequence of sections whose examples are typed on the same guests. It begins where Getting started ends.
type Part struct {
	Name        string
	Sections    []string
	NeedsSecond bool // the volume group vg_two
	// Given runs before the first example. Like the scripts of Before, it can use the functions of scenario/testdata/guides.sh.
	Given string
	// Before has scripts that run ahead of each example whose label contains their key.
	Before map[string]string
	// Untyped has the tests that run such examples instead, because they need more than a part can prepare.
	Untyped map[string]string
}

// Section is the text from a heading of any level to the next one.
type Section struct {
	Heading, Text string
}

// Example is a command in a guide.
type Example struct {
	Command string
	Fails   bool // according to the output that the guide shows
}

var (
	headingLine = regexp.MustCompile(`^#+ (.+)\n`)
	fenceLine   = regexp.MustCompile("^ *```")
	// exampleLine matches a command after a prompt or in an indented block, without its comment.
	exampleLine   = regexp.MustCompile(`^(?: *# | {4,})((?:virtlvm|virsh|kill|curl) .*?)(?: {2,}# .*)?$`)
	failureOutput = regexp.MustCompile(`^ *(virtlvm:|VIRTLVM CRITICAL)`)
)

// Read returns the sections of the guide. The tree is that of the repository.
func (g Guide) Read(tree fs.FS) ([]Section, error) {
	page, err := fs.ReadFile(tree, "docs/how-to/"+g.Page+".md")
	if err != nil {
		return nil, err
	}
	sections := []Section{{}}
	isFenced := false
	for line := range strings.Lines(string(page)) {
		if fenceLine.MatchString(line) {
			isFenced = !isFenced
		}
		if match := headingLine.FindStringSubmatch(line); match != nil && !isFenced {
			sections = append(sections, Section{Heading: match[1]})
			continue
		}
		sections[len(sections)-1].Text += line
	}
	return sections, nil
}

// Examples returns the commands of the part, in the order of the page.
func (p Part) Examples(page []Section) (all []Example) {
	for _, section := range page {
		if slices.Contains(p.Sections, section.Heading) {
			all = append(all, section.examples()...)
		}
	}
	return all
}

func (s Section) examples() (all []Example) {
	lines := strings.Split(strings.ReplaceAll(s.Text, "\\\n", "")+"\n", "\n")
	for i, line := range lines {
		if match := exampleLine.FindStringSubmatch(line); match != nil {
			all = append(all, Example{Command: match[1], Fails: failureOutput.MatchString(lines[i+1])})
		}
	}
	return all
}

// ValuesIn returns the values of Before or Untyped that apply to the example.
func (x Example) ValuesIn(table map[string]string) (values []string) {
	for _, key := range slices.Sorted(maps.Keys(table)) {
		if strings.Contains(x.label(), key) {
			values = append(values, table[key])
		}
	}
	return values
}

// label tells apart the examples that show a success and a failure of the same command.
func (x Example) label() string {
	if x.Fails {
		return "! " + x.Command + "\n"
	}
	return x.Command + "\n"
}
