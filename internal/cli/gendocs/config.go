package main

import (
	"bytes"
	_ "embed"
	"regexp"
	"strings"
	"text/template"

	"virtlvm/internal/config"
)

//go:embed config.md.tmpl
var configTemplate string

var (
	link = regexp.MustCompile(`\[([\w ]+)\]\([^)]+\)`)
	line = regexp.MustCompile(`(.{1,88})( |$)`)
)

// configuration fills in one of the templates of config.md.tmpl.
func configuration(name string) ([]byte, error) {
	unlink := func(text string) string { return link.ReplaceAllString(text, "$1") }
	t, err := template.New("config").Funcs(template.FuncMap{
		"unlink":  unlink,
		"oneLine": func(text string) string { return strings.ReplaceAll(text, "\n", " ") },
		"summary": func(text string) string { return strings.Split(text, "\n")[0] },
		"comment": func(text string) string {
			return line.ReplaceAllString(strings.ReplaceAll(unlink(text), "`", ""), "# $1\n")
		},
		"settings": func() []config.Setting { return config.Settings },
		"limits": func(k config.Key) string {
			if k.Range == "" {
				return ""
			}
			return " Range: " + k.Range + "."
		},
	}).Parse(configTemplate)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = t.ExecuteTemplate(&b, name, config.Sections)
	return b.Bytes(), err
}
