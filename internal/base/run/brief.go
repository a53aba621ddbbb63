package run

import "strings"

// longestQuote is the length in bytes up to which a message quotes a command line.
const longestQuote = 80

// Brief returns a command line for a message. Of a long one, it keeps the program and the last operand.
func Brief(argv []string) string {
	line := strings.Join(argv, " ")
	if len(line) <= longestQuote {
		return line
	}
	last := argv[len(argv)-1]
	isOperand := len(argv) > 2 && !strings.HasPrefix(last, "-") && argv[len(argv)-2] != "-o"
	if !isOperand || len(last) > longestQuote {
		return argv[0]
	}
	return argv[0] + " ... " + last
}
