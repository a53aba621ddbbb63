package memo

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func parseNumber(text []byte) (*int, error) {
	n, err := strconv.Atoi(string(text))
	return &n, err
}

func TestCacheParsesOnlyChangedTexts(t *testing.T) {
	var c Cache[*int]
	read := func(n int) *int {
		parsed, err := c.Parse([]byte(strconv.Itoa(n)), parseNumber)
		require.NoError(t, err)
		require.Equal(t, n, *parsed)
		return parsed
	}
	used, unused := read(1), read(2)
	for n := 3; n < 3*generationSize; n++ {
		read(n)
		require.Same(t, used, read(1))
	}
	assert.NotSame(t, unused, read(2), "the cache is bounded")

	for range 2 {
		_, err := c.Parse([]byte("one"), parseNumber)
		assert.ErrorIs(t, err, strconv.ErrSyntax)
	}
}

func TestNilCacheParsesEachTime(t *testing.T) {
	var c *Cache[*int]
	first, _ := c.Parse([]byte("1"), parseNumber)
	second, _ := c.Parse([]byte("1"), parseNumber)
	assert.Equal(t, 1, *second)
	assert.NotSame(t, first, second)
}

func TestCacheGrowsForTextsThatRecur(t *testing.T) {
	const texts, rounds = 3000, 5
	var c Cache[*int]
	parses := 0
	for range rounds {
		parses = 0
		for n := range texts {
			_, err := c.Parse([]byte(strconv.Itoa(n)), func(text []byte) (*int, error) {
				parses++
				return parseNumber(text)
			})
			require.NoError(t, err)
		}
	}
	assert.Zero(t, parses, "in the last round")
}
