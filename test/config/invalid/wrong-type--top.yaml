# expect: 2:1: expected a map, found a list
- upstreams
- routes
