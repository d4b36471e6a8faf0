// The HTTP route of the shop.

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"hillock.invalid/hillock"
)

// placeOrder stores the task, and answers with its result. The task still runs if the HTTP client goes away.
func placeOrder(client *hillock.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var order Order
		if json.NewDecoder(r.Body).Decode(&order) != nil || order.Customer == "" || order.Cents <= 0 {
			http.Error(w, "an order needs a customer and a positive number of cents", http.StatusBadRequest)
			return
		}
		task, err := Charge.Submit(r.Context(), client, order, hillock.WithFlowKey(order.Customer))
		receipt := ""
		if err == nil {
			receipt, err = task.Result(r.Context())
		}
		switch {
		case errors.Is(err, hillock.ErrInvalidInput):
			http.Error(w, err.Error(), http.StatusPaymentRequired)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			fmt.Fprintln(w, receipt)
		}
	}
}
