package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/cli/layout"
)

// commonCommands are those of everyday work, with what they do.
func commonCommands() [][2]string {
	return [][2]string{
		{"list", "List the guests of the cluster"},
		{"status", "Show the cluster and its problems"},
		{"guest create|show|console|set|delete", "Manage a guest"},
		{"guest start|stop|reboot|migrate GUEST...", "Run guests; also with --tag"},
		{"guest attach GUEST --size SIZE", "Add a disk"},
		{"volume resize GUEST:TARGET --size +SIZE", "Grow a disk, such as web1:vda"},
		{"snapshot create|revert GUEST", "Keep a state, and return to it"},
		{"backup create|restore|extract GUEST", "Back up, and get data back"},
		{"vg space, volume prune", "Find and free space"},
		{"host drain|restore HOST", "Empty a host, and refill it"},
	}
}

// isForRepair reports whether a top-level command, or each of its verbs, is one of repairCommands.
func isForRepair(c *cli.Command) bool {
	verbs := describeCommand([]string{c.Name}, c).Commands
	if len(verbs) == 0 {
		return slices.Contains(repairCommands(), c.Name)
	}
	return !slices.ContainsFunc(verbs, func(verb Manual) bool { return verb.Subject != subjectRepair })
}

// printOverview prints the help of the program itself, in 24 lines of 80 columns.
func (p *program) printOverview(commands []*cli.Command) {
	width := min(cmp.Or(p.width, defaultWidth), maxHelpWidth)
	entry := func(term string, column int, text string) {
		p.printf("%s", layout.Paragraph(helpIndent+layout.Pad(term, column), text, width))
	}
	p.printf("%s", layout.Paragraph("USAGE: ", "virtlvm COMMAND [ARGUMENTS] [OPTIONS]", width))

	p.printf("COMMON COMMANDS:\n")
	for _, c := range commonCommands() {
		entry(c[0], 42, c[1])
	}

	p.printf("ALL COMMANDS:\n")
	var subjects []string
	names := map[string][]string{}
	for _, c := range commands {
		if c.Hidden || c.Category == subjectPrograms || isForRepair(c) {
			continue
		}
		if names[c.Category] == nil {
			subjects = append(subjects, c.Category)
		}
		names[c.Category] = append(names[c.Category], c.Name)
	}
	for _, subject := range subjects {
		entry(subject+":", 18, strings.Join(names[subject], ", "))
	}
	entry(subjectRepair+":", 18, "for locks and repairs, see the end of `virtlvm help all`")

	p.printf("%s", layout.Paragraph("OPTIONS: ", "--json, --host HOST, --socket PATH, --timeout DURATION, --version", width))
	p.printf("%s", layout.Paragraph("", "Run `virtlvm help COMMAND` for details, or `virtlvm help all` for every command.", width))
}
