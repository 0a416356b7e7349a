//! Macros that declare a JavaScript object for Rust and for TypeScript at once. wasm-bindgen only
//! generates declarations for what Rust exports, so it could not keep the two in step.
//!
//! Each name and each type is written as `<Rust> as <TypeScript>`.

/// Adds an interface to `pkg/engine.d.ts`, and imports it as an opaque type.
macro_rules! js_interface {
    ($(#[doc = $doc:literal])* $name:ident { $($member:expr),* }) => {
        #[wasm_bindgen(typescript_custom_section)]
        const _: &str = concat!(
            "/**", $($doc, "\n",)* "*/\n",
            "export interface ", stringify!($name), " {\n", $($member,)* "}"
        );

        #[wasm_bindgen]
        extern "C" {
            $(#[doc = $doc])*
            pub type $name;
        }
    };
}

/// Declares an object with properties, which Rust reads with getters. Their types are only checked
/// by the TypeScript compiler.
macro_rules! js_properties {
    (
        $(#[doc = $doc:literal])*
        interface $name:ident {$(
            $(#[doc = $member_doc:literal])*
            $getter:ident as $js_name:ident: $type:ty as $js_type:literal;
        )*}
    ) => {
        js_interface!($(#[doc = $doc])* $name {$(concat!(
            "/**", $($member_doc, "\n",)* "*/\n",
            stringify!($js_name), ": ", $js_type, ";\n"
        )),*});

        #[wasm_bindgen]
        extern "C" {$(
            $(#[doc = $member_doc])*
            #[wasm_bindgen(method, getter, js_name = $js_name)]
            pub(super) fn $getter(this: &$name) -> $type;
        )*}
    };
}

/// Declares an object with methods. In Rust, each returns `Err` with the value that it has thrown.
macro_rules! js_methods {
    (
        $(#[doc = $doc:literal])*
        interface $name:ident {$(
            $(#[doc = $member_doc:literal])*
            fn $method:ident as $js_name:ident(
                $($param:ident: $type:ty as $js_type:literal),* $(,)?
            ) -> $result:ty as $js_result:literal;
        )*}
    ) => {
        js_interface!($(#[doc = $doc])* $name {$(concat!(
            "/**", $($member_doc, "\n",)* "*/\n",
            stringify!($js_name), "(", $(stringify!($param), ": ", $js_type, ", ",)* "): ",
            $js_result, ";\n"
        )),*});

        #[wasm_bindgen]
        extern "C" {$(
            $(#[doc = $member_doc])*
            #[wasm_bindgen(method, catch, js_name = $js_name)]
            pub(super) fn $method(this: &$name, $($param: $type),*) -> Result<$result, JsValue>;
        )*}
    };
}

pub(super) use {js_interface, js_methods, js_properties};
