// Tests of the handler alone, and of the shop with a real broker.

package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"hillock.invalid/hillock"
	"hillock.invalid/hillock/hillocktest"
)

func TestTheReferenceIsTheTasksID(t *testing.T) {
	job := hillock.NewTestJob(hillock.TestJob{ID: 17, Attempt: 3})
	if receipt, err := Bank(pretendBank).charge(context.Background(), job, Order{"acme", 500}); receipt != "receipt 17" {
		t.Fatalf("got %q, %v", receipt, err)
	}
}

// order places one order, with a real broker and this bank.
func order(t *testing.T, bank Bank, body string) *httptest.ResponseRecorder {
	ctx := context.Background()
	client, err := hillock.Connect(ctx, hillock.Config{URL: hillocktest.Start(t).URL()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := newWorker(client, bank).Start(ctx); err != nil {
		t.Fatal(err)
	}
	response := httptest.NewRecorder()
	placeOrder(client)(response, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)))
	return response
}

func TestAnOutageOfTheBankIsRetried(t *testing.T) {
	var attempts atomic.Int32
	response := order(t, func(context.Context, uint64, Order) (string, error) {
		if attempts.Add(1) == 1 {
			return "", errors.New("the bank is down")
		}
		return "paid", nil
	}, `{"customer": "acme", "cents": 500}`)
	if response.Body.String() != "paid\n" || attempts.Load() != 2 {
		t.Fatalf("got %q after %d attempts", response.Body, attempts.Load())
	}
}

func TestADeclinedCardIsNotRetried(t *testing.T) {
	var attempts atomic.Int32
	response := order(t, func(context.Context, uint64, Order) (string, error) {
		attempts.Add(1)
		return "", ErrDeclined
	}, `{"customer": "acme", "cents": 500}`)
	if response.Code != http.StatusPaymentRequired || attempts.Load() != 1 {
		t.Fatalf("got %d after %d attempts", response.Code, attempts.Load())
	}
}

func TestAnOrderWithoutAnAmountIsRefused(t *testing.T) {
	if response := order(t, pretendBank, `{"customer": "acme"}`); response.Code != http.StatusBadRequest {
		t.Fatalf("got %d", response.Code)
	}
}
