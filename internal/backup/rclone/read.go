package rclone

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"strings"
)

// CryptBlock is the unit in which crypt authenticates the content of a file, in bytes.
const CryptBlock = 64 << 10

// ErrCorrupt means that the remote delivers a file, but crypt rejects its content. A file that the remote does not deliver,
// as in an outage or from an archive tier, is not corrupt.
var ErrCorrupt = errors.New("it cannot be decrypted")

// cryptFailure matches the errors in rclone's backend/crypt/cipher.go.
var cryptFailure = regexp.MustCompile(`failed to authenticate decrypted block|bad magic string|too short to be encrypted|truncated block`)

// Read returns a range that lies within a file.
func (s *Session) Read(ctx context.Context, f File, offset, length int64) ([]byte, error) {
	const attempts = 3
	if err := s.know(ctx, f.Path); err != nil || length <= 0 {
		return nil, err
	}
	var outage error
	for range attempts {
		data, err := s.readOnce(ctx, f, offset, length)
		if err == nil {
			return data, nil
		}
		if !errors.Is(err, ErrCorrupt) {
			outage = err
		}
	}
	if outage != nil {
		return nil, outage
	}
	// The remote must still answer. Listing a directory that exists would empty rclone's cache under other reads.
	if err := s.visit(ctx, path.Join(path.Dir(f.Path), "absent")); err != nil {
		return nil, err
	}
	return nil, ErrCorrupt
}

func (s *Session) readOnce(ctx context.Context, f File, offset, length int64) ([]byte, error) {
	logged := s.log.watch(f.Path)
	data := bytes.NewBuffer(make([]byte, 0, length+bytes.MinRead))
	q := &http.Request{Method: http.MethodGet, Header: http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)}}}
	begun, err := s.send(ctx, q, f.Path, data)
	if err == nil && int64(data.Len()) == length {
		return data.Bytes(), nil
	}
	// rclone 1.60 takes a bad last block for the end of the file.
	lastBlock := f.Size - f.Size%CryptBlock
	atLastBlock := s.encrypted && offset+int64(data.Len()) == max(offset, lastBlock)
	if begun && atLastBlock {
		return nil, ErrCorrupt
	}
	reason := await(ctx, logged)
	if cryptFailure.MatchString(reason) || atLastBlock && strings.TrimPrefix(reason, "unexpected ") == "EOF" {
		return nil, ErrCorrupt
	}
	return nil, s.failure(ctx, "read", f.Path, cmp.Or(reason, s.log.last()), cmp.Or(err, io.ErrUnexpectedEOF))
}
