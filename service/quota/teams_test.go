package quota

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/persistent"
)

func TestTeamQuotasOnlyLowerAndStayInTheTeam(t *testing.T) {
	everyUser := meta.QuotaEntity{User: meta.QuotaName{Kind: meta.DefaultName}}
	web := meta.QuotaEntity{ClientID: meta.QuotaName{Kind: meta.Named, Name: "web"}}
	app := meta.QuotaEntity{User: meta.QuotaName{Kind: meta.Named, Name: "app"}}
	const low, high, amount = 1000, 1e9, 1e6

	for _, test := range []struct {
		name       string
		rates      map[meta.QuotaEntity]float64
		shop, bank bool // whether a member is throttled; shop writes the amount, and then bank one byte
	}{
		{"no raise", map[meta.QuotaEntity]float64{everyUser: low, app.Qualified("shop"): high}, true, false},
		{"a team lowers", map[meta.QuotaEntity]float64{everyUser: high, app.Qualified("shop"): low}, true, false},
		{"its default user", map[meta.QuotaEntity]float64{everyUser.Qualified("shop"): low}, true, false},
		{"its client ID", map[meta.QuotaEntity]float64{web.Qualified("shop"): low}, true, false},
		{"another team's", map[meta.QuotaEntity]float64{everyUser.Qualified("bank"): low}, false, false},
		{"the operator's client ID", map[meta.QuotaEntity]float64{web: low}, true, false},
		{"a namesake outside", map[meta.QuotaEntity]float64{app: low}, false, false},
	} {
		values := map[meta.QuotaEntity]map[string]float64{}
		for entity, rate := range test.rates {
			values[entity] = map[string]float64{meta.QuotaProducerRate: rate}
		}
		img, settings := &meta.Image{ClientQuotas: &meta.Quotas{Values: persistent.MapOf(values)}}, config.Default()
		q := New(func() *meta.Image { return img }, func() *config.Broker { return settings }, time.Now, nil)

		shop := q.Account(meta.QuotaProducerRate, Client{Principal: "User:@shop@app", ID: "web"}).Charge(amount) > 0
		bank := q.Record(meta.QuotaProducerRate, Client{Principal: "User:@bank@app", ID: "web"}, 1) > 0
		if shop != test.shop || bank != test.bank {
			t.Errorf("%s: shop is throttled: %v, and bank: %v; want %v and %v",
				test.name, shop, bank, test.shop, test.bank)
		}
	}
}
