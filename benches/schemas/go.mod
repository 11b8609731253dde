module highwater/benches/schemas

go 1.27.0
