package hook

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
)

// maxAnswer limits a response, in bytes: a base64-encoded domain XML plus a margin.
const maxAnswer = maxXML/3*4 + 1<<20

// maxHeaders limits the header lines of a response.
const maxHeaders = 100

// errNoHTTP indicates a response from something other than virtlvmd.
var errNoHTTP = errors.New("not an HTTP response")

// statusProcessing is the interim response that virtlvmd sends as a heartbeat. It has no body.
const statusProcessing = 102

// readFinalAnswer skips interim responses and reports each to heartbeat, which may be nil.
func readFinalAnswer(r *bufio.Reader, heartbeat func()) (status int, body []byte, err error) {
	for {
		if status, body, err = readAnswer(r); err != nil || status != statusProcessing {
			return status, body, err
		}
		if heartbeat != nil {
			heartbeat()
		}
	}
}

// readAnswer reads the response to an HTTP/1.0 request (RFC 9112). The body is delimited by
// Content-Length or by the end of the connection. A truncated response yields io.EOF or
// io.ErrUnexpectedEOF.
func readAnswer(r *bufio.Reader) (status int, body []byte, err error) {
	line, err := readLine(r)
	if err != nil {
		return 0, nil, err
	}
	version, rest, _ := strings.Cut(line, " ")
	code, _, _ := strings.Cut(rest, " ")
	if status, err = strconv.Atoi(code); err != nil || len(code) != 3 || !strings.HasPrefix(version, "HTTP/1.") {
		return 0, nil, errNoHTTP
	}
	length := int64(-1)
	for range maxHeaders {
		if line, err = readLine(r); err != nil {
			return 0, nil, noEOF(err)
		}
		if line == "" {
			if status != statusProcessing {
				body, err = readBody(r, length)
			}
			return status, body, err
		}
		name, value, _ := strings.Cut(line, ":")
		switch value = strings.TrimSpace(value); strings.ToLower(name) {
		case "content-length":
			twice := length >= 0
			if length, err = strconv.ParseInt(value, 10, 64); err != nil || length < 0 || twice {
				return 0, nil, errNoHTTP
			}
		case "transfer-encoding": // not allowed in HTTP/1.0
			return 0, nil, errNoHTTP
		}
	}
	return 0, nil, errNoHTTP
}

// readLine returns a line without its terminator. The line must fit the reader's buffer.
func readLine(r *bufio.Reader) (string, error) {
	line, err := r.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return "", errNoHTTP
	case errors.Is(err, io.EOF) && len(line) > 0:
		return "", io.ErrUnexpectedEOF
	case err != nil:
		return "", err
	}
	return strings.TrimRight(string(line), "\r\n"), nil
}

// readBody reads length bytes, or until EOF if length is negative.
func readBody(r io.Reader, length int64) ([]byte, error) {
	limit := length
	if length < 0 || length > maxAnswer {
		limit = maxAnswer + 1
	}
	body, err := io.ReadAll(io.LimitReader(r, limit))
	switch {
	case err != nil:
		return nil, err
	case len(body) > maxAnswer, length > maxAnswer:
		return nil, &garbageError{errors.New("too long")}
	case int64(len(body)) < length:
		return nil, io.ErrUnexpectedEOF
	}
	return body, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
