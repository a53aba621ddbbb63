package cli

import (
	"errors"
	"io/fs"
	"os"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/config"
)

func (p *program) configCommand() *cli.Command {
	return noun("config", "Manage the configuration", p.configCheckCommand())
}

func (p *program) configCheckCommand() *cli.Command {
	return spec{
		name:    "config check",
		args:    "[FILE]",
		summary: "Validate a configuration file",
		text: "Reads FILE, by default /etc/virtlvm/virtlvm.toml, and prints each error with its line number. The daemon is " +
			"not contacted. Exits with status 9 if the file has errors. See virtlvm.toml(5).",
		example: "virtlvm config check && systemctl reload virtlvmd",
		local:   true,
		run:     p.configCheck,
	}.command()
}

// configReport is the JSON of `config check`.
type configReport struct {
	File     string          `json:"file"`
	Missing  bool            `json:"missing"` // the defaults apply
	Problems []configProblem `json:"problems"`
}

type configProblem struct {
	Line    int    `json:"line"`
	Message string `json:"message"`
}

func (p *program) configCheck(c *cli.Context, _ []string) error {
	report := configReport{File: config.DefaultPath, Problems: []configProblem{}}
	if c.Args().Present() {
		report.File = c.Args().First()
	}
	_, err := os.Stat(report.File)
	report.Missing = errors.Is(err, fs.ErrNotExist)
	// Only the default file may be missing.
	if err != nil && (c.Args().Present() || !report.Missing) {
		return unreadable(err)
	}
	var refused *config.Error
	if _, err := config.Load(report.File); errors.As(err, &refused) {
		for _, problem := range refused.Problems {
			report.Problems = append(report.Problems, configProblem{problem.Line, problem.Message})
		}
	} else if err != nil {
		return unreadable(err)
	}
	if err := show(p, c, report, p.configReport); err != nil {
		return err
	}
	if len(report.Problems) > 0 {
		return problemsFound{}
	}
	return nil
}

func (p *program) configReport(r configReport) error {
	for _, problem := range r.Problems {
		p.printf("%s:%d: %s\n", line(r.File), problem.Line, line(problem.Message))
	}
	switch {
	case r.Missing:
		p.printf("%s: ok (the file does not exist; the defaults apply)\n", line(r.File))
	case len(r.Problems) == 0:
		p.printf("%s: ok\n", line(r.File))
	}
	return nil
}

// unreadable classifies a file system error.
func unreadable(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return api.NewError(api.KindNotFound, err.Error())
	case errors.Is(err, fs.ErrPermission):
		return api.NewError(api.KindForbidden, err.Error())
	}
	return err
}
