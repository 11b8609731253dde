module highwater/benches/schemas

go 1.26.0
