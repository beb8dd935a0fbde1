// For code that imports the SDK as a file, as projects of picored 0.2.0 do. New code imports "picored".
export * from "picored";
