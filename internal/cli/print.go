package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/layout"
	"virtlvm/internal/config"
)

// show prints a value as JSON if --json is specified, and otherwise with text.
func show[T any](p *program, c *cli.Context, value T, text func(T) error) error {
	if !c.Bool("json") {
		return text(value)
	}
	encoder := jsonEncoder(p.out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

func jsonEncoder(w io.Writer) *json.Encoder {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder
}

// printf writes to the buffered output. A write error is reported when that is flushed.
func (p *program) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(p.out, format, args...)
}

// paragraph prints text after prefix, wrapped to the terminal.
func (p *program) paragraph(prefix, text string) {
	p.printf("%s", layout.Paragraph(prefix, line(text), p.width))
}

// table prints rows below headings, which are separated by "|". layout.Table explains their question marks.
func (p *program) table(headings string, rows [][]string) error {
	cells := collect(rows, func(row []string) []string { return collect(row, cell) })
	_, err := p.out.WriteString(layout.Table(strings.Split(headings, "|"), cells, p.width))
	return err
}

// lockMode spells out the mode of a lock in a terminal. Programs read the abbreviation.
func (p *program) lockMode(mode string) string {
	if p.width == 0 {
		return mode
	}
	return cmp.Or(map[string]string{"ex": "exclusive", "sh": "shared"}[mode], mode)
}

// field prints one property of an object.
func (p *program) field(name, value string) {
	p.paragraph(fmt.Sprintf("%-10s ", name+":"), cell(value))
}

// cell is line with a placeholder for empty text.
func cell(s string) string { return cmp.Or(line(s), layout.Empty) }

// line quotes text with unprintable characters, so that a guest's name cannot control the terminal.
func line(s string) string {
	if utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return s
	}
	return strconv.Quote(s)
}

// list joins the first few items.
func list(items []string) string {
	const most = 4
	if len(items) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], " "), len(items)-most)
	}
	return strings.Join(items, " ")
}

// after returns mark and text, or "" if text is empty.
func after(mark, text string) string {
	if text == "" || text == "-" {
		return ""
	}
	return mark + text
}

// stamp formats a time in the local zone, and the zero time as "".
func stamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format(time.DateTime)
}

// duration formats a positive duration, such as "12ms", "3.4s" or "2m5s".
func duration(d time.Duration) string {
	switch {
	case d <= 0:
		return ""
	case d < time.Millisecond:
		return "<1ms"
	case d < time.Second:
		d = d.Round(time.Millisecond)
	case d < time.Minute:
		d = d.Round(100 * time.Millisecond)
	default:
		d = d.Round(time.Second)
	}
	return config.Short(d)
}

// exactSize formats a size in human units and in bytes.
func exactSize(n int64) string { return fmt.Sprintf("%s (%d bytes)", api.FormatSize(n), n) }

func number[T int | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

// identifier formats an ID that is 0 if there is none.
func identifier(id int) string {
	if id <= 0 {
		return ""
	}
	return number(id)
}

// collect applies f to each item.
func collect[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	for i, item := range items {
		results[i] = f(item)
	}
	return results
}
