package layout

import (
	"slices"
	"strings"
)

// Empty is the content of a cell without a value.
const Empty = "-"

const (
	gap            = "  "
	overflowIndent = "    "
)

type column struct {
	index, width int
	empty        bool
}

// Table aligns rows below their headings. If the table is too wide, empty columns are dropped, the last column
// is wrapped, and values of columns that still do not fit are listed below their row.
func Table(headings []string, rows [][]string, width int) string {
	shown, overflow := fit(measure(headings, rows), width)
	var b strings.Builder
	b.WriteString(align(headings, shown, width))
	for _, row := range rows {
		b.WriteString(align(row, shown, width))
		var values []string
		for _, c := range overflow {
			if row[c.index] != Empty {
				values = append(values, strings.ToLower(headings[c.index])+": "+row[c.index])
			}
		}
		if joined := strings.Join(values, gap); joined != "" && Width(overflowIndent+joined) <= width {
			values = []string{joined}
		}
		for _, value := range values {
			b.WriteString(Paragraph(overflowIndent, value, width))
		}
	}
	return b.String()
}

func measure(headings []string, rows [][]string) []column {
	columns := make([]column, len(headings))
	for i, heading := range headings {
		c := column{index: i, width: Width(heading), empty: i > 0}
		for _, row := range rows {
			c.width, c.empty = max(c.width, Width(row[i])), c.empty && row[i] == Empty
		}
		columns[i] = c
	}
	return columns
}

// fit selects the columns that stay in the table. The first always does.
func fit(columns []column, width int) (shown, overflow []column) {
	total := -len(gap)
	for _, c := range columns {
		total += c.width + len(gap)
	}
	if width == 0 || total <= width {
		return columns, nil
	}
	columns = slices.DeleteFunc(columns, func(c column) bool { return c.empty })
	for i, c := range columns {
		if i == 0 || c.width <= width || i == len(columns)-1 && width >= minText {
			shown, width = append(shown, c), width-c.width-len(gap)
		} else {
			overflow = append(overflow, c)
		}
	}
	return shown, overflow
}

func align(row []string, columns []column, width int) string {
	var prefix strings.Builder
	last := len(columns) - 1
	for _, c := range columns[:last] {
		prefix.WriteString(Pad(row[c.index], c.width) + gap)
	}
	return Paragraph(prefix.String(), row[columns[last].index], width)
}
