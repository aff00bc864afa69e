//! What the routes answer.

use super::check;

#[test]
fn the_registry_names_its_cluster() {
    check(r#"GET /v1/metadata/id -> 200 {"scope":{"clusters":{"kafka-cluster":"id"}}}"#);
}

#[test]
fn equal_schemas_share_an_id_across_subjects() {
    check(
        r#"
        POST /subjects/a/versions int                        -> 200 {"id":1,"version":1,"subject":null}
        POST /subjects/a/versions long                       -> 200 {"id":2,"version":2}
        POST /subjects/a/versions {"schema":{"type":"int"}}  -> 200 {"id":1,"version":1}
        POST /subjects/b%2Fc+d/versions/ long                -> 200 {"id":2,"version":1}
        GET /subjects                                        -> 200 ["a","b/c+d"]
        GET /subjects?offset=1&limit=-1&unknown=1            -> 200 ["b/c+d"]
        GET /subjects?subjectPrefix=a                        -> 200 ["a"]
        GET /schemas/ids/1?fetchMaxId=True&subject=other     -> 200 {"schema":"\"int\"","schemaType":"AVRO","maxId":2}
        GET /schemas/ids/2/versions                          -> 200 [{"subject":"a","version":2},{"version":1}]
        GET /schemas?latestOnly=true                         -> 200 [{"version":2},{"version":1}]
        GET /subjects/a/versions/latest/schema               -> 200 "long"
        POST /subjects/a int                                 -> 200 {"subject":"a","id":1,"deleted":false}
    "#,
    );
}

#[test]
fn a_version_in_the_former_normal_form_keeps_its_id_and_a_new_one_stands_only_for_itself() {
    let [former, source] = ["", r#","default":1"#].map(|default| {
        let field = format!(r#"{{"name":"f","type":["null","int"]{default}}}"#);
        format!(r#"{{"schema":{{"type":"record","name":"R","fields":[{field}]}}}}"#)
    });
    let text = &former[r#"{"schema":"#.len()..former.len() - 1];
    let stored = serde_json::json!({ "id": 1, "schema": text });
    check(&format!(
        r#"
        {{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}} => {stored}
        POST /subjects/a?normalize=true {source}          -> 200 {{"id":1}}
        POST /subjects/a/versions?normalize=true {source} -> 200 {{"id":1,"version":1}}
        POST /subjects/a {source}                         -> 40403
        POST /subjects/b/versions?normalize=true {source} -> 200 {{"id":2}}
        POST /subjects/:.new:a/versions {former}                -> 200 {{"id":1}}
        POST /subjects/:.new:a/versions?normalize=true {source} -> 200 {{"id":2}}
    "#
    ));
}

#[test]
fn mistakes_get_confluents_codes() {
    check(
        r#"
        POST /subjects/a/versions int                               -> 200
        GET /subjects/b/versions/1                                  -> 40401
        GET /subjects/a/versions/2                                  -> 40402
        GET /subjects/a/versions/0                                  -> 42202
        GET /schemas/ids/2                                          -> 40403
        POST /subjects/a long                                       -> 40403
        POST /subjects/b long                                       -> 40401
        POST /subjects/a/versions integer                           -> 42201
        POST /subjects/a/versions {"type":"record"}                 -> 42201 {"message":"the member \"schema\"…"}
        POST /subjects/a/versions {"schema":"int","schemaType":"X"} -> 42201
        POST /subjects/a/versions {"schema":                        -> 400
        POST /subjects/a%0Ab/versions int                           -> 42208
        POST /subjects//versions int                                -> 42208
        PUT /config {"compatibility":"sideways"}                    -> 42203
        PUT /mode {"mode":"off"}                                    -> 42204
        GET /config/a                                               -> 40408
        GET /mode/a                                                 -> 40409
        GET /nothing                                                -> 404
        PUT /subjects                                               -> 405
    "#,
    );
}

#[test]
fn each_level_compares_its_own_directions_and_versions() {
    #[rustfmt::skip]
    let verdicts = [
        // After "string" and "long":  int,   long,  double, ["string","long"]
        ("none",                      [true,  true,  true,  true]),
        ("backward",                  [false, true,  true,  true]),
        ("backward_transitive",       [false, false, false, true]),
        ("forward",                   [true,  true,  false, false]),
        ("forward_transitive",        [false, false, false, false]),
        ("full",                      [false, true,  false, false]),
        ("full_transitive",           [false, false, false, false]),
    ];
    for (level, [int, long, double, union]) in verdicts {
        check(&format!(
            r#"
            PUT /config {{"compatibility":"NONE"}}         -> 200
            POST /subjects/a/versions string               -> 200
            POST /subjects/a/versions long                 -> 200
            PUT /config/a {{"compatibility":"{level}"}}    -> 200
            POST /compatibility/subjects/a/versions int    -> 200 {{"is_compatible":{int}}}
            POST /compatibility/subjects/a/versions long   -> 200 {{"is_compatible":{long}}}
            POST /compatibility/subjects/a/versions double -> 200 {{"is_compatible":{double}}}
            POST /compatibility/subjects/a/versions {{"schema":["string","long"]}} -> 200 {{"is_compatible":{union}}}
        "#
        ));
    }
}

#[test]
fn a_refusal_names_the_field() {
    check(
        r#"
        POST /compatibility/subjects/a/versions/latest int -> 200 {"is_compatible":true}
        POST /subjects/a/versions {"schema":{"type":"record","name":"R","fields":[]}} -> 200
        POST /subjects/a/versions {"schema":{"type":"record","name":"R","fields":[{"name":"age","type":"int"}]}} -> 409 {"message":"age…"}
        POST /subjects/a/versions {"schema":{},"schemaType":"JSON"} -> 409 {"message":"different schema type…"}
    "#,
    );
}

#[test]
fn deletion_takes_two_steps_and_frees_no_id() {
    check(
        r#"
        PUT /config/a {"compatibility":"NONE"}       -> 200
        POST /subjects/a/versions int                -> 200
        POST /subjects/a/versions long               -> 200
        DELETE /subjects/a/versions/2?permanent=true -> 40407
        DELETE /subjects/a/versions/latest           -> 200 2
        DELETE /subjects/a/versions/2                -> 40406
        GET /schemas/ids/2                           -> 200
        POST /subjects/a long                        -> 40403
        POST /subjects/a?deleted=true long           -> 200 {"deleted":true}
        POST /subjects/a/versions long               -> 200 {"id":2,"version":3}
        GET /subjects/a/versions?deleted=true        -> 200 [1,3]
        DELETE /subjects/a?permanent=true            -> 40405
        DELETE /subjects/a                           -> 200 [1,3]
        DELETE /subjects/a                           -> 40404
        GET /subjects                                -> 200 []
        GET /subjects?deletedOnly=true               -> 200 ["a"]
        GET /config/a                                -> 200
        DELETE /subjects/a?permanent=true            -> 200 [1,3]
        GET /config/a                                -> 40408
        GET /schemas/ids/2                           -> 40403
        POST /subjects/a/versions float              -> 200 {"id":3,"version":1}
        GET /subjects/a/versions                     -> 200 [1]
    "#,
    );
}

#[test]
fn a_reference_keeps_its_target_and_may_be_inlined() {
    check(
        r#"
        POST /subjects/top/versions {"schema":["B"],"references":[{"name":"B","subject":"base","version":1}]} -> 42201
        POST /subjects/base/versions {"schema":{"type":"fixed","name":"B","size":1}} -> 200
        POST /subjects/top/versions {"schema":["B"],"references":[{"name":"B","subject":"base","version":-1}]} -> 200 {"references":[{"version":1}]}
        POST /subjects/top/versions {"schema":[{"type":"fixed","name":"B","size":1}]} -> 200 {"id":2,"version":1}
        GET /schemas/ids/2/schema?format=resolved  -> 200 [{"size":1}]
        GET /subjects/base/versions/1/referencedby -> 200 [2]
        DELETE /subjects/base                      -> 42206
        DELETE /subjects/top                       -> 200
        DELETE /subjects/base                      -> 200
        DELETE /subjects/base?permanent=true       -> 42206
    "#,
    );
}

#[test]
fn modes_decide_what_may_be_written() {
    check(
        r#"
        POST /subjects/a/versions int                                    -> 200
        POST /subjects/a/versions {"schema":"long","id":7}               -> 42205
        PUT /mode {"mode":"IMPORT"}                                      -> 42205
        PUT /mode/m {"mode":"import"}                                    -> 200
        POST /subjects/m/versions long                                   -> 42205
        POST /subjects/m/versions {"schema":"null","id":100,"version":5} -> 200
        POST /subjects/m/versions {"schema":"long","id":50,"version":2}  -> 200 {"id":50,"version":2}
        POST /subjects/m/versions {"schema":"long","id":1}               -> 42205
        POST /subjects/m/versions {"schema":"long","id":51,"version":5}  -> 42205
        POST /subjects/b/versions bytes                                  -> 200 {"id":101}
        PUT /mode {"mode":"READONLY_OVERRIDE"}                           -> 200
        POST /subjects/m/versions {"schema":"float","id":52}             -> 42205
        POST /subjects/a/versions int                                    -> 200 {"id":1}
        DELETE /subjects/a                                               -> 42205
        DELETE /mode?recursive=true                                      -> 200
        GET /mode/m?defaultToGlobal=true                                 -> 200 {"mode":"READWRITE"}
    "#,
    );
}

#[test]
fn a_context_has_its_own_ids_and_config() {
    check(
        r#"
        POST /subjects/:.:a/versions int                 -> 200 {"id":1}
        POST /contexts/.x/subjects/b/versions long       -> 200 {"id":1}
        GET /subjects                                    -> 200 [":.x:b","a"]
        GET /contexts/x/subjects                         -> 200 [":.x:b"]
        GET /contexts                                    -> 200 [".",".x"]
        GET /schemas/ids/1/schema                        -> 200 "int"
        GET /schemas/ids/1/schema?subject=b              -> 200 "long"
        GET /contexts/.x/schemas/ids/1/schema?subject=   -> 200 "long"
        PUT /config {"compatibility":"NONE"}             -> 200
        GET /config/:.x:b?defaultToGlobal=true           -> 200 {"compatibilityLevel":"BACKWARD"}
        PUT /config/:.__GLOBAL: {"compatibility":"FULL"} -> 200
        GET /config/:.x:b?defaultToGlobal=true           -> 200 {"compatibilityLevel":"FULL"}
        PUT /config/:.x:c {"alias":"b"}                  -> 200
        GET /subjects/:.x:c/versions/1                   -> 200 {"subject":":.x:b"}
        DELETE /contexts/.x                              -> 42211
    "#,
    );
}

#[test]
fn metadata_is_inherited_and_can_begin_a_new_group() {
    check(
        r#"
        PUT /config/a {"compatibilityGroup":"major"} -> 200
        POST /subjects/a/versions {"schema":"int","metadata":{"tags":null,"properties":{"major":"1"}}} -> 200
        POST /subjects/a/versions long               -> 200 {"id":2,"metadata":{"properties":{"major":"1"}}}
        POST /subjects/a/versions long               -> 200 {"id":2}
        POST /subjects/a long                        -> 200 {"id":2}
        POST /subjects/a/versions string             -> 409
        POST /subjects/a/versions {"schema":"string","metadata":{"properties":{"major":2}}} -> 200
        GET /subjects/a/metadata?key=major&value=1   -> 200 {"version":2}
    "#,
    );
}

#[test]
fn a_config_merges_its_changes_and_hides_the_one_above_it() {
    check(
        r#"
        PUT /config {"normalize":"true"}       -> 200
        PUT /config {"compatibility":"none"}   -> 200 {"normalize":true,"compatibility":"NONE"}
        PUT /config/a {"compatibility":"FULL"} -> 200
        GET /config/a?defaultToGlobal=true     -> 200 {"normalize":null}
        PUT /config {"normalize":null}         -> 200 {"normalize":null,"compatibility":"NONE"}
    "#,
    );
}

#[test]
fn the_order_of_properties_makes_no_new_version_but_any_default_does() {
    check(
        r#"
        {"keytype":"SCHEMA","subject":"a","version":1,"magic":1} => {"id":1,"schema":"{\"type\":\"int\",\"z\":1,\"a\":2}"}
        POST /subjects/a/versions {"schema":{"type":"int","a":2,"z":1}} -> 200 {"version":1}
        POST /subjects/b/versions {"schema":{"type":"record","name":"R","fields":[{"name":"a","type":["null","int"],"default":0}]}} -> 200
        POST /subjects/b/versions {"schema":{"type":"record","name":"R","fields":[{"name":"a","type":["null","int"],"default":5}]}} -> 200 {"version":2}
    "#,
    );
}
