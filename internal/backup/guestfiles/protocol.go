package guestfiles

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"virtlvm/internal/api"
)

// request is sent as JSON, with one of its fields. The answer consists of frames.
type request struct {
	Open    *openRequest             `json:"open,omitempty"`
	List    *api.FilesListRequest    `json:"list,omitempty"`
	Extract *api.FilesExtractRequest `json:"extract,omitempty"`
}

type openRequest struct {
	Keys []string `json:"keys"`
}

// frame is sent as its kind, the length of its payload in four bytes, and the payload.
type frame struct {
	kind    byte
	payload []byte
}

// An answer is any number of data frames, and one of another kind.
const (
	frameData   = 'd'
	frameDone   = '.'
	frameFailed = 'f' // with an api.Error; the session continues
	frameEnded  = 'e' // with the api.Error that has ended the session
)

// Limits in bytes, which also bound what a subverted Reader can make root allocate.
const (
	maxPayload = 256 << 10
	maxMessage = 8 << 10
	maxListing = 200 << 20
)

func (f frame) write(to io.Writer) error {
	header := binary.BigEndian.AppendUint32([]byte{f.kind}, uint32(len(f.payload))) //nolint:gosec // at most maxPayload
	_, err := to.Write(append(header, f.payload...))
	return err
}

func readFrame(from io.Reader) (frame, error) {
	var header [5]byte
	if _, err := io.ReadFull(from, header[:]); err != nil {
		return frame{}, err
	}
	length := binary.BigEndian.Uint32(header[1:])
	if length > maxPayload {
		return frame{}, errors.New("invalid frame")
	}
	f := frame{kind: header[0], payload: make([]byte, length)}
	_, err := io.ReadFull(from, f.payload)
	return f, err
}

func errorFrame(kind byte, err error) frame {
	message := err.Error()
	payload, _ := json.Marshal(api.NewError(api.KindOf(err), message[:min(len(message), maxMessage)])) // two strings
	return frame{kind, payload}
}

func (f frame) failure() error {
	var sent api.Error
	if err := json.Unmarshal(f.payload, &sent); err != nil {
		return fmt.Errorf("invalid frame: %w", err)
	}
	return api.NewError(sent.Kind, printable(sent.Message))
}

// dataFrames writes each piece of data as frames.
type dataFrames struct{ to io.Writer }

func (d dataFrames) Write(data []byte) (int, error) {
	for payload := range slices.Chunk(data, maxPayload) {
		if err := (frame{frameData, payload}).write(d.to); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

// Serve answers requests until there are no more.
func (r *Reader) Serve(requests io.Reader, answers io.Writer) error {
	for decoder := json.NewDecoder(requests); decoder.More(); {
		var q request
		if err := decoder.Decode(&q); err != nil {
			return err
		}
		last := frame{kind: frameDone}
		data := bufio.NewWriterSize(dataFrames{answers}, maxPayload)
		if err := r.answer(q, data); err != nil {
			last = errorFrame(frameFailed, err)
		} else if err := data.Flush(); err != nil {
			return err
		}
		if err := last.write(answers); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reader) answer(q request, to io.Writer) error {
	send := func(result any, err error) error {
		if err != nil {
			return err
		}
		return json.NewEncoder(to).Encode(result)
	}
	switch {
	case q.Open != nil:
		return send(r.open(q.Open.Keys))
	case q.List != nil:
		return send(r.list(*q.List))
	case q.Extract != nil:
		return r.extract(*q.Extract, to)
	}
	return errors.New("unknown request; restart virtlvmd")
}

// Client sends one request at a time to a Reader.
type Client struct{ Conn io.ReadWriter }

// EndedError is a failure after which a Client must not be used.
type EndedError struct{ error }

func (e EndedError) Unwrap() error { return e.error }

// Open must be the first request.
func (c Client) Open(keys []string) ([]api.GuestFilesystem, error) {
	return query[[]api.GuestFilesystem](c, request{Open: &openRequest{keys}})
}

// List lists a directory.
func (c Client) List(q api.FilesListRequest) (api.FileListing, error) {
	return query[api.FileListing](c, request{List: &q})
}

// Extract writes an archive or a file. Any failure after the first byte is an EndedError.
func (c Client) Extract(q api.FilesExtractRequest, to io.Writer) error {
	counted := &counter{to: to}
	err := c.call(request{Extract: &q}, counted)
	if err != nil && counted.bytes > 0 {
		return EndedError{err}
	}
	return err
}

func query[T any](c Client, q request) (result T, _ error) {
	var answer listingBuffer
	if err := c.call(q, &answer); err != nil {
		return result, err
	}
	err := json.Unmarshal(answer.Bytes(), &result)
	return result, err
}

type listingBuffer struct{ bytes.Buffer }

func (b *listingBuffer) Write(data []byte) (int, error) {
	if b.Len()+len(data) > maxListing {
		return 0, api.NewError(api.KindUnsupported, "the directory has too many entries to list; name a file in it, or extract it")
	}
	return b.Buffer.Write(data)
}

func (c Client) call(q request, to io.Writer) error {
	_ = json.NewEncoder(c.Conn).Encode(q) //nolint:errcheck // the job has ended, and its last frame says why
	for {
		f, err := readFrame(c.Conn)
		if err != nil {
			return EndedError{fmt.Errorf("lost the connection to the job that reads it: %w; repeat the command", err)}
		}
		switch f.kind {
		case frameData:
			if _, err := to.Write(f.payload); err != nil {
				return EndedError{err}
			}
		case frameDone:
			return nil
		case frameFailed:
			return f.failure()
		default:
			return EndedError{f.failure()}
		}
	}
}
