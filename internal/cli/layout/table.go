package layout

import (
	"slices"
	"strings"
)

// Empty is the content of a cell without a value.
const Empty = "-"

const (
	gap            = "  "
	narrowGap      = " "
	overflowIndent = "    "
	optionalMark   = "?"
)

type column struct {
	index, width int
	filled       int // number of cells with a value
	optional     int // number of marks in its heading
}

// Table aligns rows below their headings. To keep each row of a wide table on one line, it drops the empty columns, narrows the gaps,
// and then drops optional columns. Their headings end with "?", or with "??" for those that go first. If that is not enough, the
// last column is wrapped, and the values of columns that still do not fit are listed below their row.
func Table(headings []string, rows [][]string, width int) string {
	headings, columns := measure(headings, rows)
	columns, space := condense(columns, len(rows), width)
	shown, overflow := fit(columns, space, width)
	var b strings.Builder
	b.WriteString(align(headings, shown, space, width))
	for _, row := range rows {
		b.WriteString(align(row, shown, space, width))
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

// measure also returns the headings without their marks.
func measure(marked []string, rows [][]string) (headings []string, columns []column) {
	for i, text := range marked {
		heading := strings.TrimRight(text, optionalMark)
		c := column{index: i, width: Width(heading), optional: len(text) - len(heading)}
		for _, row := range rows {
			c.width = max(c.width, Width(row[i]))
			if row[i] != Empty {
				c.filled++
			}
		}
		headings = append(headings, heading)
		columns = append(columns, c)
	}
	return headings, columns
}

func totalWidth(columns []column, space string) int {
	total := -len(space)
	for _, c := range columns {
		total += c.width + len(space)
	}
	return total
}

// condense returns the columns that remain of a table with some rows, and the space between them.
func condense(columns []column, rows, width int) (_ []column, space string) {
	if width == 0 || totalWidth(columns, gap) <= width {
		return columns, gap
	}
	columns = slices.DeleteFunc(columns, func(c column) bool { return c.index > 0 && c.filled == 0 })
	for {
		switch {
		case totalWidth(columns, gap) <= width:
			return columns, gap
		case totalWidth(columns, narrowGap) <= width:
			return columns, narrowGap
		case neededWidth(columns, rows, gap) <= width:
			return columns, gap
		case neededWidth(columns, rows, narrowGap) <= width:
			return columns, narrowGap
		}
		expendable := 0
		for i, c := range columns {
			if c.optional >= columns[expendable].optional {
				expendable = i
			}
		}
		if columns[expendable].optional == 0 {
			return columns, gap
		}
		columns = slices.Delete(columns, expendable, expendable+1)
	}
}

// neededWidth counts a long text in the last column as wrapped. If most rows lack it, it can stand below the others.
func neededWidth(columns []column, rows int, space string) int {
	last := len(columns) - 1
	text := columns[last]
	switch {
	case last == 0 || text.width <= minText:
		return totalWidth(columns, space)
	case 2*text.filled < rows:
		return totalWidth(columns[:last], space)
	}
	return totalWidth(columns[:last], space) + len(space) + minText
}

// fit selects the columns that stay in the table. The first always does.
func fit(columns []column, space string, width int) (shown, overflow []column) {
	if width == 0 {
		return columns, nil
	}
	for i, c := range columns {
		isWrappable := i == len(columns)-1 && width >= minText
		if i > 0 && c.width > width && !isWrappable {
			overflow = append(overflow, c)
			continue
		}
		shown = append(shown, c)
		width -= c.width + len(space)
	}
	return shown, overflow
}

func align(row []string, columns []column, space string, width int) string {
	var prefix strings.Builder
	last := len(columns) - 1
	for _, c := range columns[:last] {
		prefix.WriteString(Pad(row[c.index], c.width) + space)
	}
	return Paragraph(prefix.String(), row[columns[last].index], width)
}
